"""A port from `free_port` can be used at once, also in a test whose threads start processes."""

import contextlib
import socket

import pytest
from lib.processes import CLUSTER_OFFSET, SENTINEL_OFFSET, free_port
from lib.proxy import Proxy

pytestmark = pytest.mark.gate


@pytest.fixture
def inherited(monkeypatch):
    """Each socket stays open after `close`, as it does in a child process that has not yet reached `exec`."""
    with contextlib.ExitStack() as copies, monkeypatch.context() as patch:
        def bind(original, address, bind=socket.socket.bind):
            bind(original, address)
            copies.enter_context(original.dup())

        patch.setattr(socket.socket, "bind", bind)
        yield


@pytest.mark.usefixtures("inherited")
def test_proxy_starts_while_a_child_has_the_trial_socket():
    with (socket.create_server(("127.0.0.1", 0)) as target, Proxy(target.getsockname()[1]) as proxy,
          socket.create_connection(("127.0.0.1", proxy.port)) as near, target.accept()[0] as far):
        near.sendall(b"x")
        assert far.recv(1) == b"x"


@pytest.mark.usefixtures("inherited")
@pytest.mark.parametrize("offset", [0, CLUSTER_OFFSET, SENTINEL_OFFSET])
def test_node_can_listen_while_a_child_has_the_trial_socket(offset):
    address = ("127.0.0.1", free_port() + offset)
    with socket.create_server(address), socket.create_connection(address) as client:
        assert client.getpeername() == address
