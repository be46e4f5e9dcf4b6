"""The recipes of docs/guides/libraries.md, each with the callers of two processes."""

from collections import Counter

from lib.waiting import LIMIT_S, wait_until
from recipes.deployment import KEY


def start(shop, recipe, count, names=("first", "second")):
    for name in names:
        shop.start(name, f"python callers.py {recipe} {count}")


def lines(shop):
    return [line for name in shop.processes for line in shop.output(name).splitlines()]


def results(shop):
    assert {process.wait(LIMIT_S) for process in shop.processes.values()} == {0}
    return lines(shop)


def test_work_runs_once_and_all_callers_get_its_result(shop):
    with shop.pause():
        start(shop, "once", 25)
        shop.wait_for_waiters(49)
    results(shop)
    start(shop, "once", 1, ["late"])
    assert results(shop) == 51 * shop.sales()


def test_caller_that_has_lost_its_lock_stores_no_result(shop):
    with shop.pause():
        start(shop, "once", 1, ["first"])
        wait_until("the work begins", shop.journal)
        assert shop.cluster.leader().ask("DEL", KEY) == 1
    assert any("NOTHELD" in line for line in results(shop))
    assert shop.cluster.leader().ask("EXISTS", f"{KEY}:result") == 0


def test_full_queue_refuses_further_callers(shop):
    with shop.pause():
        start(shop, "queue", 20)
        wait_until("35 callers are refused", lambda: len(lines(shop)) == 35)
        shop.wait_for_waiters(4)
    assert (Counter(results(shop)), len(shop.sales())) == ({"sold": 5, "try again later": 35}, 5)


def test_each_resource_of_a_pool_has_one_user(shop):
    with shop.pause():
        start(shop, "pool", 10)
        shop.wait_for_waiters(17, "printers")
        wait_until("all three are in use", lambda: len(shop.journal()) == 3)
    used = Counter(results(shop))
    assert (sorted(used), used.total()) == (["hall", "lab", "office"], 20)
    for printer, count in used.items():
        steps = [entry.step for entry in shop.journal() if entry.token.startswith(printer)]
        assert steps == count * ["begin", "end"], f"{printer}: {steps}"


def test_rate_limit_admits_five_calls_in_any_second(shop):
    start(shop, "rate", 8)
    # A token is the time of its grant in microseconds. The server counts whole milliseconds.
    grants = sorted(int(token) for token in results(shop))
    gaps = [later - earlier for earlier, later in zip(grants, grants[5:], strict=False)]
    assert len(grants) == 16 and min(gaps) > 990_000, gaps
