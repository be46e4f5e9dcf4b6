"""What is special to Python. redis-tests/libraries has the tests of all languages."""

import asyncio
import os
import pickle
import signal
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest
import redis
from conftest import LIMIT_S

import holdfast_lock
from holdfast_lock import LockLost, WaitCancelled


class LocksTest(unittest.TestCase):
    @pytest.fixture(autouse=True)
    def use_server(self, holdfast_url, locks, admin):
        self.url, self.locks, self.admin, self.key = holdfast_url, locks, admin, self.id()

    def test_single_connection_keeps_its_selected_database(self):
        with redis.Redis.from_url(self.url, single_connection_client=True) as client:
            client.select(3)
            with holdfast_lock.connect(client) as locks, locks.lock(self.key):
                self.assertEqual((client.exists(self.key), self.admin.exists(self.key)), (1, 0))

    def test_forked_child_has_its_own_locks(self):
        with self.locks.lock(self.key) as lock:
            if (pid := os.fork()) == 0:
                status = 1
                try:
                    self.assertRaises(LockLost, lock.check)
                    self.assertTrue(lock.lost.is_set())
                    lock.release()
                    self.assertRaises(holdfast_lock.LockBusy, self.locks.lock(self.key, wait=0).acquire)
                    with self.locks.lock("child") as own:
                        self.assertIn(f":{os.getpid()}:", own.owner)
                    status = 0
                finally:
                    os._exit(status)
            self.assertEqual(os.waitpid(pid, 0)[1], 0)

    def test_keyboard_interrupt_leaves_the_queue(self):
        holder = self.locks.lock(self.key).acquire()
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.5)
            self.locks.lock(self.key).acquire()
        holder.release()
        self.locks.lock(self.key, wait=LIMIT_S).acquire().release()

    def test_suspension_of_the_machine_loses_the_lock(self):
        lock, clock = self.locks.lock(self.key, ttl=600).acquire(), time.clock_gettime
        with mock.patch("time.clock_gettime", lambda which: clock(which) + 600):
            self.assertTrue(lock.lost.wait(LIMIT_S))
        self.assertRaises(LockLost, lock.release)

    def test_error_of_the_block_outranks_a_failed_release(self):
        with self.assertLogs("holdfast_lock"), self.assertRaises(KeyError), self.locks.lock(self.key):
            self.admin.delete(self.key)
            raise KeyError

    def test_request_serves_only_one_hold(self):
        request = self.locks.lock(self.key)
        with request:
            self.assertRaises(RuntimeError, request.acquire)

    def test_child_task_may_wait_for_the_lock_of_its_parent(self):
        async def child():
            async with self.locks.lock(self.key) as lock:
                return lock.token

        async def parent():
            async with self.locks.lock(self.key) as lock:
                task = asyncio.create_task(child())
                await asyncio.sleep(0)
            self.assertGreater(await task, lock.token)

        asyncio.run(parent())

    def test_blocking_wait_for_a_task_of_the_same_loop_fails(self):
        async def holder(entered):
            async with self.locks.lock(self.key):
                entered.set()
                await asyncio.sleep(LIMIT_S)

        async def main():
            task = asyncio.create_task(holder(entered := asyncio.Event()))
            await entered.wait()
            self.assertRaises(holdfast_lock.Deadlock, self.locks.lock(self.key, wait=LIMIT_S).acquire)
            self.locks.lock("another key").acquire().release()
            in_thread = asyncio.create_task(asyncio.to_thread(self.locks.lock(self.key).acquire))
            await asyncio.sleep(0.1)
            task.cancel()
            (await in_thread).release()

        asyncio.run(main())

    def test_used_client_can_be_pickled(self):
        with self.locks.lock(self.key), pickle.loads(pickle.dumps(self.locks)) as copy:
            self.assertRaises(holdfast_lock.LockBusy, copy.lock(self.key, wait=0).acquire)

    def test_close_ends_waits_and_releases_nothing(self):
        lock = self.locks.lock(self.key).acquire()
        threading.Timer(0.2, self.locks.close).start()
        self.assertRaises(WaitCancelled, self.locks.lock(self.key).acquire)
        self.assertTrue(lock.lost.wait(LIMIT_S))
        self.assertTrue(self.admin.exists(self.key))

    def test_locks_need_nothing_from_the_pool_of_a_client(self):
        client = redis.Redis.from_url(self.url, max_connections=1, decode_responses=True)

        def increment(_):
            with locks.lock(self.key, wait=LIMIT_S):
                client.set("count", int(client.get("count")) + 1)

        with client, holdfast_lock.connect(client) as locks, ThreadPoolExecutor(150) as pool:
            client.set("count", 0)
            list(pool.map(increment, range(150)))
            self.assertEqual(client.get("count"), "150")

    def test_bad_arguments_are_refused_before_they_are_sent(self):
        for urls in ("", "a,,b", "http://a", "redis://:secret@a:x", "a/1,b/2"):
            with self.assertRaises(ValueError) as caught:
                holdfast_lock.connect(urls)
            self.assertNotIn("secret", str(caught.exception))
        self.assertRaises(ValueError, holdfast_lock.connect, self.url, ssl_ca_certs="ca.crt")
        self.assertRaises(TypeError, holdfast_lock.connect, self.url, pasword="x")
        self.assertRaises(TypeError, self.locks.lock, [None])
        for keys in ([], "\udc80"):
            self.assertRaises(ValueError, self.locks.lock, keys)
        self.assertRaises(ValueError, self.locks.lock, self.key, wait=float("nan"))
