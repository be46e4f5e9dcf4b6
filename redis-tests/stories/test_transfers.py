"""Eight processes move money between a hundred accounts. Each transfer takes the locks of both accounts with one
`MLOCK`, in any order. No money is lost, and no two transfers wait for each other.
"""

import contextlib
import random
import time
import uuid
from collections import Counter

import redis
from lib.processes import forks
from lib.waiting import LIMIT_S
from stories.story import connect, together

ACCOUNTS = [f"account:{number}" for number in range(100)]
BALANCE, PROCESSES, TRANSFERS = 1000, 8, 250


@contextlib.contextmanager
def lock_all(client, keys):
    owner = str(uuid.uuid4())
    while not client.execute_command("MLOCK", len(keys), *keys, owner, "PX", 30_000, "BLOCK", 1000):
        pass
    try:
        yield
    finally:
        client.execute_command("MUNLOCK", len(keys), *keys, owner)


def transfer(number, port, locked):
    """Returns by how much this process has changed each account."""
    client, chance, changes = connect(port), random.Random(number), Counter()
    for _ in range(TRANSFERS):
        (source, target), amount = chance.sample(ACCOUNTS, 2), chance.randint(1, 500)
        with lock_all(client, [f"lock:{source}", f"lock:{target}"]) if locked else contextlib.nullcontext():
            has, other_has = map(int, client.mget(source, target))
            time.sleep(0.002)
            if has >= amount:
                client.mset({source: has - amount, target: other_has + amount})
                changes.update({source: -amount, target: amount})
    return changes


def wrong_accounts(port, locked):
    """Returns the number of accounts whose balance differs from the sum of their transfers, and the total."""
    client, expected = connect(port), Counter(dict.fromkeys(ACCOUNTS, BALANCE))
    client.mset(expected)
    for changes in together(PROCESSES, transfer, port, locked):
        expected.update(changes)
    found = dict(zip(ACCOUNTS, map(int, client.mget(ACCOUNTS)), strict=True))
    return sum(found[account] != expected[account] for account in ACCOUNTS), sum(found.values())


def lock_one_by_one(number, port, both_hold_one):
    """One of two opposite transfers. Returns `done`, or the error that the server gives instead of a lock."""
    client, owner = connect(port), f"transfer-{number}"
    first, second = f"lock:account:{number}", f"lock:account:{1 - number}"
    client.execute_command("LOCK", first, owner, "PX", 600_000)
    both_hold_one.wait(LIMIT_S)
    try:
        while not client.execute_command("LOCK", second, owner, "PX", 600_000, "BLOCK", 1000, "NODEADLOCK"):
            pass
        return "done"
    except redis.ResponseError as error:
        return str(error)
    finally:
        client.execute_command("MUNLOCK", 2, first, second, owner)


def test_transfers(story):
    with story.server() as server:
        wrong, total = wrong_accounts(server.port, locked=True)
        story.check("each account has the sum of its transfers", (wrong, total) == (0, BALANCE * len(ACCOUNTS)),
                    f"{wrong} accounts are wrong, {total} in total")
        left = connect(server.port).keys("*lock*")
        story.check("no lock is left", not left, left)
        wrong, total = wrong_accounts(server.port, locked=False)
        story.check("without the locks, transfers are lost", wrong > 0, f"{wrong} accounts are wrong, {total} in total")
        outcomes = together(2, lock_one_by_one, server.port, forks.Barrier(2))
        story.check("with one lock after the other, opposite transfers deadlock, and NODEADLOCK refuses one",
                    sorted(outcome.split()[0] for outcome in outcomes) == ["DEADLOCK", "done"], outcomes)
