"""A block always releases its lock, and a plain handle never does so by itself."""

import asyncio
import contextlib
import gc
import itertools
import socket
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import LIMIT_S, wait_until

from holdfast_lock._resumer import Resumer


class TimeLimit(Exception):
    pass


def interrupt_at(point):
    """Raises where a signal handler can: at the start of a function, and after a call of C code."""
    points = itertools.count()

    def profile(_frame, event, _argument):
        if event in ("call", "c_return") and next(points) == point:
            raise TimeLimit

    sys.setprofile(profile)


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
def test_exception_at_any_point_of_a_block_leaves_no_lock(locks, admin):
    errors = []  # their tracebacks keep the requests alive
    locks.lock("first").acquire().release()
    for point in itertools.count():
        try:
            interrupt_at(point)
            with locks.lock(f"row:{point}", ttl=600) as lock:
                lock.lost.wait(0)
            has_passed_all_points = sys.getprofile() is not None
            sys.setprofile(None)
            if has_passed_all_points:
                break
        except TimeLimit as error:
            errors.append(error)
        with locks.lock(f"row:{point}", wait=LIMIT_S):
            pass
    assert len(errors) > 50
    wait_until(lambda: admin.dbsize() == 0)


def test_closed_event_loop_leaves_no_lock_and_no_wait(locks, admin):
    async def hold(key):
        async with locks.lock(key, ttl=600):
            entered.set()
            await asyncio.sleep(600)

    other, entered = locks.lock("waits").acquire(), asyncio.Event()
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        tasks = [loop.create_task(hold(key)) for key in ("waits", "holds")]
        loop.run_until_complete(entered.wait())
    other.release()
    locks.lock(["waits", "holds"], wait=LIMIT_S).acquire().release()
    del tasks
    gc.collect()
    assert admin.dbsize() == 0


def test_grant_in_a_stopped_event_loop_ends_with_its_lease(locks, admin):
    async def hold():
        async with locks.lock("job", ttl=2) as lock:
            return lock.token

    other = locks.lock("job").acquire()
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        task = loop.create_task(hold())
        loop.run_until_complete(asyncio.sleep(0))
        other.release()
        wait_until(lambda: admin.exists("job"))
        with locks.lock("job", wait=LIMIT_S / 2) as between:
            pass
        assert loop.run_until_complete(task) > between.token


def test_block_in_a_stopped_event_loop_stays_and_gets_a_warning(locks, admin, caplog):
    async def hold():
        async with locks.lock("job", ttl=3):
            entered.set()
            await proceed.wait()

    entered, proceed = asyncio.Event(), asyncio.Event()
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        task = loop.create_task(hold())
        loop.run_until_complete(entered.wait())
        wait_until(lambda: "event loop has stopped" in caplog.text)
        proceed.set()
        loop.run_until_complete(task)


def test_locks_that_guard_a_process_stay_and_get_a_warning(locks, admin, caplog):
    locks.lock("plain").acquire()
    locks.lock("entered").__enter__()
    contextlib.ExitStack().enter_context(locks.lock("stack"))
    asyncio.run(contextlib.AsyncExitStack().enter_async_context(locks.lock("async stack")))
    asyncio.run(locks.lock("task").acquire_async())
    gc.collect()
    wait_until(lambda: caplog.text.count("dropped") == 5)
    assert admin.dbsize() == 5
    assert not locks.drain(0)


def test_grant_that_ended_before_its_task_ran_is_taken_again(locks, admin):
    async def main():
        # With a free lock, the task could finish in its first step.
        admin.execute_command("LOCK", "job", "first", "PX", 600_000)
        task = asyncio.ensure_future(locks.lock("job", hold_at_most=3).acquire_async())
        await asyncio.sleep(0)
        admin.execute_command("UNLOCK", "job", "first")
        wait_until(lambda: admin.exists("job"))
        wait_until(lambda: not admin.exists("job"))
        token = admin.execute_command("LOCK", "job", "other", "PX", 1)
        assert (await task).token > token

    asyncio.run(main())


def test_cancelled_tasks_leave_no_lock(locks, admin):
    async def hold(number):
        async with locks.lock(f"key:{number % 20}", ttl=600):
            await asyncio.sleep(0)

    async def main():
        calls = [asyncio.wait_for(hold(number), number / 10_000) for number in range(500)]
        results = await asyncio.gather(*calls, return_exceptions=True)
        assert all(result is None or isinstance(result, TimeoutError) for result in results)

    asyncio.run(main())
    assert locks.drain(LIMIT_S)
    wait_until(lambda: admin.dbsize() == 0)


def test_event_loops_that_share_a_client_resume_all_their_tasks(locks, admin):
    async def hold(key):
        async with locks.lock(key, wait=LIMIT_S) as lock:
            return lock.key

    async def main(name):
        keys = [f"{name}:{number}" for number in range(100)]
        assert await asyncio.wait_for(asyncio.gather(*map(hold, keys)), LIMIT_S) == keys

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(asyncio.run, map(main, "abcd")))
    assert admin.dbsize() == 0


def test_exception_while_tasks_are_resumed_leaves_none_waiting():
    class Interrupted(asyncio.Future):
        def set_result(self, result):
            super().set_result(result)
            raise TimeLimit

    async def main():
        calls, futures = [], [Interrupted(), asyncio.Future()]
        resumer = Resumer(calls.append)
        for future in futures:
            resumer.resume(future)
        for call in calls:
            call()
        assert await asyncio.wait_for(asyncio.gather(*futures), LIMIT_S) == [None, None]

    asyncio.run(main())


def test_release_at_exit_reaches_the_server(run_program, admin):
    errors = run_program("""
        import atexit, holdfast_lock
        atexit.register(holdfast_lock.connect(URL).lock("job").acquire().release)""")
    assert (errors, admin.dbsize()) == ("", 0)


def test_open_generator_does_not_hang_the_exit(run_program):
    errors = run_program("""
        import holdfast_lock
        def rows():
            with holdfast_lock.connect(URL).lock("job"):
                yield
        next(generator := rows())""")
    assert errors == ""


def test_server_for_tests_ends_with_a_process_that_skips_its_cleanup(run_program):
    url = run_program("""
        import os, holdfast_lock.testing
        with holdfast_lock.testing.Server() as server:
            os.write(2, server.url.encode())
            os._exit(0)""")

    def has_ended():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", int(url.rpartition(":")[2]))) != 0

    wait_until(has_ended)
