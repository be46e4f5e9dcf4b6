"""Fixtures with a real server. pytest finds them when this package is installed."""

from collections.abc import Iterator

import pytest

from ._locks import Locks, connect
from .testing import Server


@pytest.fixture(scope="session")
def holdfast_server() -> Iterator[Server]:
    """One server for all tests of this process."""
    with Server() as server:
        yield server


@pytest.fixture
def holdfast_url(holdfast_server: Server) -> str:
    """The URL of that server, which has no locks and no data when the test begins."""
    holdfast_server.reset()
    return holdfast_server.url


@pytest.fixture
def holdfast_locks(holdfast_url: str) -> Iterator[Locks]:
    """A client of that server, which is closed after the test."""
    locks = connect(holdfast_url)
    yield locks
    locks.drain(0)
