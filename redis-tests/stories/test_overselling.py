"""A shop with ten processes has ten items, and a hundred buyers arrive at the same time."""

import time
from contextlib import nullcontext

from stories.story import command_lock, connect, together

STOCK, PROCESSES, BUYERS = 10, 10, 100

LOCKS = {
    "the lock of redis-py": lambda shop: shop.lock("lock:stock", timeout=30, sleep=0.005),
    "LOCK": lambda shop: command_lock(shop, "lock:stock"),
    "no lock": lambda shop: nullcontext(),
}


def serve(_, port, lock):
    """One process serves a tenth of the buyers. Returns how many of them got an item."""
    shop, sold = connect(port), 0
    for _ in range(BUYERS // PROCESSES):
        with LOCKS[lock](shop):
            left = int(shop.get("stock"))
            if left > 0:
                time.sleep(0.005)  # saves the order
                shop.set("stock", left - 1)
                sold += 1
    return sold


def test_overselling(story):
    with story.server() as server:
        def sell(lock):
            connect(server.port).set("stock", STOCK)
            return sum(together(PROCESSES, serve, server.port, lock)), int(connect(server.port).get("stock"))

        for lock in ("the lock of redis-py", "LOCK"):
            sold, left = sell(lock)
            story.check(f"with {lock}, ten items are sold", (sold, left) == (STOCK, 0), f"{sold} of {STOCK}")
        sold, _ = sell("no lock")
        story.check("without the lock, more than ten items are sold", sold > STOCK, f"{sold} of {STOCK}")
