"""The fixtures of all suites."""


import pytest
from lib import ROOT, releases
from lib.agent import PATIENT, Agent
from lib.harness import Client
from lib.nodes import Cluster
from lib.server import Server

# Failed assertions in the helpers of a suite show their values too.
pytest.register_assert_rewrite(*{path.parent.name for path in ROOT.glob("redis-tests/*/test_*.py")})


@pytest.fixture
def server():
    """A single server with the default settings."""
    with Server() as started:
        yield started


@pytest.fixture
def cluster():
    """Three nodes that have reached the newest feature level."""
    with Cluster() as started:
        started.wait_for_level(releases.LEVEL)
        yield started


@pytest.fixture
def agent(cluster):
    """An agent that has found the leader of `cluster`."""
    with Agent(cluster.nodes, *PATIENT) as started:
        started.wait_until_ready()
        yield started


@pytest.fixture
def client(request):
    """Downloads packages for the suite, runs other programs, and collects several checks of one test."""
    client = Client(request.path.parent.name)
    with client.scratch:
        yield client
