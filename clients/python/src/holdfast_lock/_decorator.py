"""Runs each call of a function inside a lock whose key comes from the arguments."""

import asyncio
import functools
import inspect
import re
import string
from annotationlib import Format
from collections.abc import Callable, Iterable
from typing import Any, cast

from ._claim import Key
from ._request import LockRequest

type KeyFunction = Callable[..., Key | Iterable[Key]]

_ADDRESS = re.compile(r" at 0x[0-9a-fA-F]+>")
_GENERATOR = "a generator runs after its call has returned: use a `with` block inside it"
_COROUTINE = "the coroutine would run outside the lock: put the decorator directly on the `async def`"


def synchronize[Function: Callable[..., Any]](
    function: Function, key: str | KeyFunction, lock: Callable[[Key | Iterable[Key], str], LockRequest]
) -> Function:
    """`lock` gets the keys of a call, and the name of the function."""
    if not callable(function):
        raise TypeError('the decorator needs a key, and applies to a function: write @locks.synchronized("KEY")')
    if _wraps(function, inspect.isgeneratorfunction) or _wraps(function, inspect.isasyncgenfunction):
        raise TypeError(_GENERATOR)
    keys_of = _compile(key, _signature(function)) if isinstance(key, str) else key
    name = getattr(function, "__qualname__", "").rpartition("<locals>.")[2]
    wraps_coroutine = _wraps(function, inspect.iscoroutinefunction)

    def call(*args: Any, **kwargs: Any) -> Any:
        with lock(keys_of(*args, **kwargs), name):
            result = function(*args, **kwargs)
        if wraps_coroutine and asyncio.isfuture(result):
            result.cancel()
            raise TypeError(_COROUTINE)
        return _finished(result)

    async def call_async(*args: Any, **kwargs: Any) -> Any:
        async with lock(keys_of(*args, **kwargs), name):
            return _finished(await function(*args, **kwargs))

    return cast("Function", functools.wraps(function)(call_async if inspect.iscoroutinefunction(function) else call))


def _signature(function: Callable[..., Any]) -> inspect.Signature:
    """Also if an annotation names a type that is defined later, or that only the type checker imports."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


def _wraps(function: Callable[..., Any], is_kind: Callable[[Any], bool]) -> bool:
    """Tests the function, and those below its decorators."""
    return is_kind(inspect.unwrap(function, stop=is_kind))


def _finished(result: Any) -> Any:
    """Refuses a result whose code would run after the release."""
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError(_COROUTINE)
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(_GENERATOR)
    return result


class _KeyFormatter(string.Formatter):
    """Refuses a value whose text differs between processes, because each would lock another key."""

    def convert_field(self, value: Any, conversion: str | None) -> Any:
        if _has_set(value):
            raise TypeError("the order of a set differs between processes: give a function that returns the keys")
        converted = super().convert_field(value, conversion)
        return _without_address(value, converted) if conversion else converted

    def format_field(self, value: Any, format_spec: str) -> str:
        return _without_address(value, super().format_field(value, format_spec))


def _has_set(value: object) -> bool:
    if isinstance(value, dict):
        value = tuple(value.items())
    return any(map(_has_set, value)) if isinstance(value, list | tuple) else isinstance(value, set | frozenset)


def _without_address(value: object, text: str) -> str:
    if not isinstance(value, str | bytes) and _ADDRESS.search(text):
        raise TypeError(f"the text of this {type(value).__name__} has a memory address: put an attribute in the key")
    return text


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
