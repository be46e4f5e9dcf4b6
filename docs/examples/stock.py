"""Sells from a stock in PostgreSQL while one worker is paused: first with only a lock, then with its fencing token.

    python stock.py HOLDFAST_URLS POSTGRESQL_URL

Needs the library in clients/python, and psycopg. It creates the table `example_stock`, and drops it at its end.
"""

import multiprocessing
import os
import signal
import sys

import holdfast_lock
import psycopg

STOCK = 3


def sell(urls: str, database_url: str, worker: str, uses_token: bool, pauses: bool = False) -> None:
    """Sells one item."""
    locks = holdfast_lock.connect(urls)
    try:
        with psycopg.connect(database_url, autocommit=True) as database, locks.lock("example_stock", ttl=3) as lock:
            token = lock.token if uses_token else 0
            # The read stores the token. From then on, the row refuses each earlier holder.
            row = database.execute(
                "UPDATE example_stock SET fence = %s WHERE fence <= %s RETURNING amount", [token, token]
            ).fetchone()
            if row is None or row[0] == 0:
                print(f"  {worker} sells nothing")
                return

            lock.check()  # passes, but the process can pause after any check
            if pauses:
                print(f"  {worker} reads a stock of {row[0]}, and pauses for longer than its lease", flush=True)
                signal.raise_signal(signal.SIGSTOP)

            written = database.execute(
                "UPDATE example_stock SET amount = %s, sold = sold + 1 WHERE fence = %s", [row[0] - 1, token]
            ).rowcount
            print(f"  {worker} sells one, {row[0] - 1} left" if written else f"  PostgreSQL refuses {worker}")
    except holdfast_lock.LockLost:
        print(f"  {worker} learns that it has lost the lock")


def play(urls: str, database_url: str, uses_token: bool) -> None:
    paused = multiprocessing.get_context("spawn").Process(target=sell, args=(urls, database_url, "A", uses_token, True))
    paused.start()
    assert paused.pid
    if not os.WIFSTOPPED(os.waitpid(paused.pid, os.WUNTRACED)[1]):
        sys.exit("worker A has ended before its pause")
    try:
        for _ in range(STOCK):
            sell(urls, database_url, "B", uses_token)  # the first call waits until the lease of A ends
    finally:
        sys.stdout.flush()
        os.kill(paused.pid, signal.SIGCONT)
        paused.join()


def main(urls: str, database_url: str) -> None:
    with psycopg.connect(database_url, autocommit=True) as database:
        for title, uses_token in (("With only the lock", False), ("With the fencing token", True)):
            print(title, flush=True)
            database.execute("CREATE TABLE example_stock (amount int, sold int, fence bigint)")
            try:
                database.execute("INSERT INTO example_stock VALUES (%s, 0, 0)", [STOCK])
                play(urls, database_url, uses_token)
                for sold, amount in database.execute("SELECT sold, amount FROM example_stock"):
                    print(f"  Result: {sold} of {STOCK} items sold, {amount} in stock")
            finally:
                database.execute("DROP TABLE example_stock")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
