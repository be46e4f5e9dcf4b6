"""A payment service informs a shop that a customer has paid. The call arrives twice at the same time, and again later,
when the lock has expired. The shop must credit the money once.

This needs a lock and a record. The lock ensures that only one process at a time checks the record. The record remains
after the lock has expired. One transaction writes the money and the record. So if a process crashes, it has written
both or neither, and the next call completes the work.
"""

import time

from lib.waiting import wait_until
from stories.story import connect, together

LEASE_S = 4


def callback(_, port, lock, record):
    """Handles a call about payment 17. The payment service repeats the call until the result is `paid` or `known`."""
    shop = connect(port)
    if lock and not shop.lock("lock:payment:17", timeout=LEASE_S).acquire(blocking=False):
        return "busy"
    if record and shop.exists("paid:17"):
        return "known"
    balance = int(shop.get("balance"))
    time.sleep(1)  # writes the invoice
    with shop.pipeline() as transaction:
        transaction.set("balance", balance + 100).set("paid:17", "yes").incr("receipts").execute()
    return "paid"


def test_payment_callback(story):
    with story.server() as server:
        shop = connect(server.port)

        def deliver(lock, record):
            """Returns the number of receipts, and the results of all calls."""
            shop.flushall()
            shop.set("balance", 0)
            answers = together(2, callback, server.port, lock, record)
            wait_until("the lock has expired", lambda: not shop.exists("lock:payment:17"))
            answers.append(callback(0, server.port, lock, record))
            return int(shop.get("receipts")), ", ".join(answers)

        paid, answers = deliver(lock=True, record=True)
        story.check("with lock and record, the money is credited once", (paid, shop.get("balance")) == (1, "100"),
                    answers)
        paid, answers = deliver(lock=False, record=True)
        story.check("without the lock, two calls at the same time both credit it", paid == 2, answers)
        paid, answers = deliver(lock=True, record=False)
        story.check("without the record, the late call credits it again", paid > 1, answers)
