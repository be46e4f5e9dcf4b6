"""`Locks.synchronized`."""

import asyncio
import contextlib
import functools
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


def test_annotation_may_name_a_type_that_only_the_type_checker_imports(locks):
    @locks.synchronized("order:{order.id}")
    def pay(order: Order):  # noqa: F821
        return current_lock().key

    assert pay(SimpleNamespace(id=42)) == "order:42"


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


def test_bodies_that_would_run_after_the_release_are_refused(locks):
    def rows():
        yield

    async def stream():
        yield

    async def makes_rows():
        return rows()

    async def job():
        raise AssertionError("it runs without the lock")

    async def starts_a_task():
        in_background = functools.wraps(job)(lambda: asyncio.ensure_future(job()))
        pytest.raises(TypeError, locks.synchronized("job")(in_background)).match("outside the lock")

    for wrapped in contextlib.contextmanager(rows), contextlib.asynccontextmanager(stream), functools.cache(rows):
        pytest.raises(TypeError, locks.synchronized("rows"), wrapped).match("generator")
    for returns_one in lambda: rows(), lambda: stream():
        pytest.raises(TypeError, locks.synchronized("rows")(returns_one)).match("generator")
    pytest.raises(TypeError, asyncio.run, locks.synchronized("rows")(makes_rows)()).match("generator")
    asyncio.run(starts_a_task())
    assert locks.synchronized("job")(functools.wraps(job)(lambda: "ran to its end"))() == "ran to its end"


@pytest.mark.parametrize("template", ["{value}", "{value!r}"])
def test_keys_that_differ_between_processes_are_refused(locks, template):
    key_of = locks.synchronized(template)(lambda value: current_lock().key)
    for value in object(), [object()], key_of, SimpleNamespace(order=object()):
        pytest.raises(TypeError, key_of, value).match("address")
    for value in {"a", "b"}, [frozenset("ab")], {"tags": {"a"}}:
        pytest.raises(TypeError, key_of, value).match("set")
    for value in [1, "a"], "<text at 0x1>", {"a": 1}:
        assert key_of(value) == template.format(value=value)


def test_owner_ends_with_the_name_of_the_function(locks):
    class Checkout:
        def pay(self):
            return current_lock().owner

    for options, words in ({}, ["Checkout.pay"]), ({"name": "payment"}, ["payment"]), ({"name": ""}, []):
        assert locks.synchronized("order", **options)(Checkout.pay)(None).split(" ")[1:] == words
