"""Tests whose own assertions hold, although something crashes. test_failures.py runs them."""

import contextlib
import signal
import threading

import pytest
from lib.agent import Agent
from lib.nodes import Cluster
from lib.server import Server

DEBUG = ("--enable-debug-command", "yes")


def panic(server):
    with contextlib.suppress(OSError):
        server.ask("DEBUG", "PANIC")
    server.process.wait()


def test_kill(server):
    server.kill()


def test_leader_that_restarts():
    with Cluster() as cluster:
        node = cluster.leader()
        panic(node)
        node.start(cluster.nodes)


@pytest.fixture
def panic_in_teardown():
    with Server(*DEBUG) as server:
        yield
        panic(server)


def test_teardown(panic_in_teardown):
    pass


@pytest.mark.forked
def test_server_of_a_child_process():
    with Server(*DEBUG) as server:
        panic(server)


def test_agent(server):
    with Agent([server]) as agent:
        agent.process.send_signal(signal.SIGILL)
        agent.process.wait()


def test_thread():
    thread = threading.Thread(target=lambda: 1 / 0)
    thread.start()
    thread.join()


@pytest.mark.forked
def test_thread_of_a_child_process():
    test_thread()
