"""The recipes of the manual and of the READMEs for Python and Node.js, in their frameworks."""

import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from lib.waiting import LIMIT_S, wait_until
from recipes.deployment import WEB_SERVERS

FAULTS = 3 * ("kill", "freeze")


def test_fastapi_serves_60_requests_at_once_for_one_key(shop):
    order = shop.serve("fastapi")
    with ThreadPoolExecutor(60) as pool:
        with shop.pause():
            orders = [pool.submit(order) for _ in range(60)]
            shop.wait_for_waiters(59)
        assert len([each.result() for each in orders]) == len(shop.sales())


def test_soft_time_limit_of_celery_releases_the_lock(shop):
    order = shop.celery()
    with shop.pause():
        order(soft_time_limit=3, expected="SoftTimeLimitExceeded")
        assert [entry.step for entry in shop.journal()] == ["begin"]
        shop.assert_no_lock()
    order()


def test_scheduled_job_runs_once(shop):
    for first, later in (("python report.py", "node report.mjs"), ("node report.mjs", "python report.py")):
        before = len(shop.journal())
        for command in (first, later):
            jobs = [shop.start(f"job-{number}", command) for number in range(2)]
            assert [job.wait(LIMIT_S) for job in jobs] == [0, 0]
            assert len(shop.journal()) == before + 1
        assert shop.cluster.leader().ask("DEL", "report") == 1


def test_shutdown_of_a_worker_finishes_its_sale(shop):
    with shop.pause():
        worker = shop.start("worker", "python worker.py")
        shop.wait_for_waiters(3)
        worker.terminate()
        shop.wait_for_waiters(0)
        assert worker.poll() is None
    assert (worker.wait(LIMIT_S), shop.sales(), shop.output("worker")) == (0, ["worker"], "")


def test_shutdown_of_a_web_server_finishes_its_sale(shop):
    names = ["express", "fastapi", "django-threads"]
    with ThreadPoolExecutor() as pool:
        for name in names:
            with shop.pause():
                order = pool.submit(shop.serve(name))
                wait_until("the sale begins", lambda: len(shop.journal()) % 2)
                shop.processes[name].terminate()
                end_ms = shop.lock()["held-ms"] + 500
                wait_until("the lock outlasts the signal", lambda end_ms=end_ms: shop.lock()["held-ms"] > end_ms)
            order.result()
            shop.processes[name].wait(LIMIT_S)
            shop.assert_no_lock()
    assert (shop.sales(), shop.processes["express"].returncode) == (names, 0)


def test_listener_gets_the_events(shop):
    assert shop.start("metrics", "python metrics.py").wait(LIMIT_S) == 0
    assert [line.split()[0] for line in shop.output("metrics").splitlines()] == ["granted", "released"]


def test_pytest_gets_a_server(shop):
    assert shop.start("pytest", "pytest test_shop.py").wait(LIMIT_S) == 0


def test_all_share_one_key_through_faults_of_the_leader(shop):
    customers = [*3 * [(name, shop.serve(name)) for name in WEB_SERVERS], ("celery", shop.celery())]
    worker, confirmed, is_over = shop.start("worker", "python worker.py"), [], threading.Event()

    def keep_ordering(name, order):
        while not is_over.is_set():
            order()
            confirmed.append(name)

    def wait_for_sales():
        start = len(shop.journal())

        def idle_programs():
            for (name, _), loop in zip(customers, loops, strict=True):
                assert not loop.done(), f"an order at {name} has failed: {loop.exception()!r}"
            sales = Counter(entry.program for entry in shop.journal()[start:] if entry.step == "end")
            return [name for name in shop.processes if sales[name] < 3]

        wait_until(lambda: f"{idle_programs()} sell", lambda: not idle_programs(), pause_s=0.2)

    with ThreadPoolExecutor(len(customers)) as pool:
        loops = [pool.submit(keep_ordering, *customer) for customer in customers]
        try:
            wait_for_sales()
            for fault in FAULTS:
                strike(shop.cluster, fault, wait_for_sales)
                wait_for_sales()
        finally:
            is_over.set()
    assert [loop.exception() for loop in loops] == len(loops) * [None]
    worker.terminate()
    assert worker.wait(LIMIT_S) == 0 and "Traceback" not in shop.output("worker")
    assert Counter(name for name in shop.sales() if name != "worker") == Counter(confirmed)
    print(f"  {len(shop.sales())} sales by {len(shop.processes)} programs through {len(FAULTS)} faults")


def strike(cluster, fault, meanwhile):
    leader = cluster.leader()
    if fault == "kill":
        leader.kill()
        meanwhile()
        leader.start(cluster.nodes)
    else:
        leader.stop()
        meanwhile()
        leader.resume()
    cluster.wait_for_followers()
