"""A full server loses no job of a real queue, and no library takes a refused write for a success."""

import pytest
from lib import IS_SHORT
from lib.server import Server
from lib.waiting import LIMIT_S

from .applications import MB, deployed, info, redis_8
from .backlogs import LIBRARIES, Backlog

RUNS = 1 if IS_SHORT else 5


def run_backlog(library, server, patience_s, other_bytes=18 * MB):
    """Returns how many jobs the library has accepted, how many of them have run, and how many are lost."""
    with Backlog(library, server) as backlog:
        # Other data take most of the memory, so that the backlog is short.
        for number in range((other_bytes - info(server)["used_memory"]) // 16_000):
            assert server.ask("SET", f"other:{number}", "x" * 16_000) == b"OK"
        with backlog.worker_afterwards():
            backlog.fill()
        backlog.drain(patience_s)
        return len(backlog.accepted), len(backlog.done()), len(backlog.lost())


def check_backlog(library, nodes):
    with deployed(nodes, 20 * MB) as server:
        accepted, done, lost = run_backlog(library, server, LIMIT_S)
    assert accepted > 100 and (done, lost) == (accepted, 0)
    return accepted


@pytest.mark.parametrize("library", LIBRARIES)
def test_queue_drains_a_full_server_and_three_full_nodes_beside_redis(library):
    for _ in range(RUNS):
        # Redis only shows what the library does there: some workers stall or end.
        with Server("--maxmemory", 20 * MB, binary=redis_8()) as redis:
            accepted, done, lost = run_backlog(library, redis, 3)
        print(f"{library}: Redis ran {done} of {accepted} jobs and lost {lost};",
              f"one server ran all {check_backlog(library, 1)}, and three nodes all {check_backlog(library, 3)}")


def test_rq_leaves_its_jobs_in_the_queue_when_its_results_have_used_up_the_margin():
    """It loses the job that it has just taken, as on Redis."""
    with deployed(1, 8 * MB) as server:
        accepted, done, lost = run_backlog("rq", server, 10, other_bytes=0)
    print(f"{done} of {accepted} jobs ran, and {lost} are lost")
    assert 100 < done < accepted - 100 and lost <= 1


@pytest.mark.gate
@pytest.mark.parametrize("library", ["rsmq", "saq"])
def test_queue_drains_a_full_server(library):
    check_backlog(library, 1)
