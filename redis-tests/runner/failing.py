"""Tests that must fail. test_failures.py runs them."""

import pytest
from cluster.history import History
from lib import SEED
from lib.server import Server


def fail():
    history = History(1000, "acquire", "release")
    with Server() as server:
        history.ask(server, "LOCK", "job", f"owner-{SEED}", "PX", 1000)
    assert server.runs(), "the planted failure"


def test_plain():
    fail()


@pytest.mark.forked
def test_check_in_a_thread_of_a_child_process(client):
    def check():
        with client.check("a check"):
            fail()

    client.together(check)
