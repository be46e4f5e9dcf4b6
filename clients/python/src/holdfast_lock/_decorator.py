"""Runs each call of a function inside a lock whose key comes from the arguments."""

import functools
import inspect
import re
import string
from collections.abc import Callable, Iterable
from typing import Any, TypeAlias, TypeVar, cast

from ._claim import Key
from ._request import LockRequest

Function = TypeVar("Function", bound=Callable[..., Any])
KeyFunction: TypeAlias = Callable[..., Key | Iterable[Key]]


def synchronize(
    function: Function, key: str | KeyFunction, lock: Callable[[Key | Iterable[Key]], LockRequest]
) -> Function:
    if not callable(function):
        raise TypeError('the decorator needs a key, and applies to a function: write @locks.synchronized("KEY")')
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError("a generator runs after its call has returned: use a `with` block inside it")
    keys_of = _compile(key, inspect.signature(function)) if isinstance(key, str) else key

    def call(*args: Any, **kwargs: Any) -> Any:
        with lock(keys_of(*args, **kwargs)):
            result = function(*args, **kwargs)
        if inspect.iscoroutine(result):
            result.close()
            raise TypeError("the coroutine would run outside the lock: put the decorator directly on the `async def`")
        return result

    async def call_async(*args: Any, **kwargs: Any) -> Any:
        async with lock(keys_of(*args, **kwargs)):
            return await function(*args, **kwargs)

    return cast("Function", functools.wraps(function)(call_async if inspect.iscoroutinefunction(function) else call))


class _KeyFormatter(string.Formatter):
    def convert_field(self, value: Any, conversion: str | None) -> Any:
        if all(getattr(type(value), name) is getattr(object, name) for name in ("__repr__", "__str__", "__format__")):
            # Each process would lock another key.
            raise TypeError(f"the text of a {type(value).__name__} is its address: put an attribute in the key")
        return super().convert_field(value, conversion)


def _compile(template: str, signature: inspect.Signature) -> KeyFunction:
    formatter = _KeyFormatter()
    for _, field, _, _ in formatter.parse(template):
        if field is not None and re.split(r"[.\[]", field)[0] not in signature.parameters:
            raise ValueError(f"the key {template!r} has the field {{{field}}}, which is no parameter of the function")

    def key_of(*args: Any, **kwargs: Any) -> str:
        bound = signature.bind(*args, **kwargs)
        bound.apply_defaults()
        return formatter.vformat(template, (), bound.arguments)

    return key_of
