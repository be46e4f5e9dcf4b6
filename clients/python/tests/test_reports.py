"""Logs, the listener and errors."""

import asyncio
import pickle
import threading

import pytest
from conftest import LIMIT_S, wait_until

import holdfast_lock
from holdfast_lock import LockError, LockLost, LossReason, WaitCancelled


def test_listener_that_blocks_or_fails_stops_no_lock(holdfast_url, caplog):
    kinds, may_continue = [], threading.Event()

    def listener(event):
        may_continue.wait(LIMIT_S)
        kinds.append(event.kind)
        raise KeyError

    with holdfast_lock.connect(holdfast_url, listener=listener) as locks, locks.lock("job"):
        assert locks.try_lock("job").acquire() is None
    pytest.raises(WaitCancelled, locks.lock("job").acquire)
    assert not kinds
    may_continue.set()
    wait_until(lambda: caplog.messages.count("the listener has failed") == 4)
    assert kinds == ["granted", "refused", "released", "refused"]


def test_child_task_that_waits_for_its_parent_gets_a_warning(locks, caplog):
    async def parent():
        async with locks.lock("job"):
            child = asyncio.create_task(locks.lock("job").acquire_async())
            await asyncio.to_thread(wait_until, lambda: "job: possible deadlock" in caplog.text)
        assert "~~" not in (await child).owner

    asyncio.run(parent())


def test_long_wait_gets_a_warning(locks, caplog, monkeypatch):
    async def main():
        async with locks.lock("job"):
            task = asyncio.create_task(locks.lock("job").acquire_async())
            await asyncio.to_thread(wait_until, lambda: "job: still waiting" in caplog.text)
            assert task.cancel()

    monkeypatch.setattr("holdfast_lock._waiter._LONG_WAIT_WARNING_S", 0)
    asyncio.run(main())


def test_internal_error_fails_the_call_with_its_cause(locks, monkeypatch):
    with monkeypatch.context() as patch, pytest.raises(LockError, match="internal error") as caught:
        patch.setattr("holdfast_lock._session.Hold", lambda *_: 1 / 0)
        locks.lock("job", ttl=600).acquire()
    assert isinstance(caught.value.__cause__, ZeroDivisionError)
    locks.lock("job", wait=LIMIT_S).acquire().release()


def test_internal_error_in_the_timer_of_a_hold_does_not_end_its_renewals(locks, admin, monkeypatch, caplog):
    def fail_once(_hold):
        monkeypatch.undo()
        raise ZeroDivisionError

    monkeypatch.setattr("holdfast_lock._hold.Hold._renew", fail_once)
    lock = locks.lock("job", ttl=6).acquire()
    admin.delete("job")
    assert lock.lost.wait(LIMIT_S)
    assert lock.reason == LossReason.DELETED
    wait_until(lambda: "internal error" in caplog.text)


def test_loss_keeps_its_reason_between_processes():
    assert pickle.loads(pickle.dumps(LockLost("job", reason=LossReason.DELETED))).reason == "deleted"
