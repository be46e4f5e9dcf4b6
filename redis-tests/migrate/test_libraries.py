"""Real libraries with their default settings meet a pause of 1.6 seconds, which the default --max-pause allows."""

import re

import pytest
from migrate.libraries import PROGRAMS, Programs, Redisson, ruby_with_redis
from migrate.moving import finish

pytestmark = [pytest.mark.idle, pytest.mark.parametrize("commits", [True, False], ids=["committed", "cancelled"])]


def pause(move, commits):
    """The slow request begins shortly before the pause. A cancel comes 0.2 s before the end of --max-pause."""
    with move.proxy.connect() as slow:
        switch = move.start_pause(slow, 1.72 if commits else 3, "--max-pause", 2.2 if commits else 1.8)
        output = finish(switch, 0 if commits else 1)
    assert re.search(r"pause of 1[6-9]\d\d ms|paused for 1\.[6-9]s", output)


def test_redisson_keeps_its_locks(move, client, commits):
    with Redisson(client) as redisson:
        holder = redisson.hold(move.proxy, 1500, 5000, 30_000)
        pause(move, commits)
        assert redisson.stop(holder) == "kept"


def test_redis_rb_doubles_no_write_and_loses_no_job(move, client, commits):
    jobs = 10_000
    move.proxy.ask("EVAL", "for n = 1, ARGV[1] do redis.call('RPUSH', KEYS[1], n) end", 1, "jobs", jobs)
    with Programs() as programs:
        worker = programs.start(*ruby_with_redis(client), PROGRAMS / "worker.rb", move.proxy.url)
        pause(move, commits)
        increments, popped, slowest_ms = map(int, programs.stop(worker).split())
    assert slowest_ms > 1000, "no request was repeated"
    assert [int(move.proxy.ask("GET", "counter")), jobs - move.proxy.ask("LLEN", "jobs")] == [increments, popped]
