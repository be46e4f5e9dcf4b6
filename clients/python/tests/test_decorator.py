"""`Locks.synchronized`."""

import asyncio
import inspect
from types import SimpleNamespace

import pytest

from holdfast_lock import LockBusy, current_lock


def test_key_comes_from_the_arguments_and_their_defaults(locks, admin):
    @locks.synchronized("{shop}:{order.id}", wait=0)
    def pay(order, shop="main"):
        return admin.keys(), current_lock().key

    order = SimpleNamespace(id=42)
    assert pay(order) == pay(shop="main", order=order) == ([b"main:42"], "main:42")
    assert list(inspect.signature(pay).parameters) == ["order", "shop"]
    with locks.lock("main:42"), pytest.raises(LockBusy):
        pay(order)
    pytest.raises(LookupError, current_lock)


def test_calls_of_a_coroutine_exclude_each_other(locks):
    class Bank:
        transfers = 0

        @locks.synchronized(lambda _self, *accounts: accounts)
        async def transfer(self, _source, _target):
            seen = self.transfers
            await asyncio.sleep(0)
            self.transfers = seen + 1

    async def main():
        await asyncio.gather(*(bank.transfer(*accounts) for accounts in 100 * ["ab", "ba"]))

    bank = Bank()
    asyncio.run(main())
    assert bank.transfers == 200


def test_uses_that_would_protect_nothing_are_refused(locks):
    pytest.raises(ValueError, locks.synchronized("{ordr}"), lambda order: None).match("no parameter")
    pytest.raises(TypeError, locks.synchronized("{order}")(lambda order: None), object()).match("address")
    pytest.raises(TypeError, locks.synchronized("rows"), lambda: (yield)).match("generator")
    pytest.raises(TypeError, locks.synchronized("job")(lambda: asyncio.sleep(0))).match("outside the lock")
    pytest.raises(TypeError, locks.synchronized(lambda order: None), 42).match("needs a key")
    pytest.raises(ValueError, locks.synchronized, "job", hold_at_most=1, hold_at_least=2)
