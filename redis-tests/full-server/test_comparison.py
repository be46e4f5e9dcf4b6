"""The same traffic on a full Redis and a full holdfast. What Redis runs, holdfast runs, and nothing runs halfway."""

import contextlib
import itertools
import random
import re

import pytest
from lib import IS_SHORT, SEED
from lib.resp import ErrorReply
from lib.server import Server

from .applications import MB, info, redis_8

pytestmark = pytest.mark.gate

# `#` is a small number, and `$` a short value.
READS = ["GET string#", "LLEN list#", "LRANGE list# 0 2", "HGET hash# field#", "ZCARD sorted#", "EXISTS lock#", "PING"]
REMOVALS = ["DEL string#", "DEL lock# hash#", "LPOP list#", "RPOP list#", "LTRIM list# 1 -1", "LREM active# 1 $",
            "HDEL hash# field#", "SREM set# $", "ZREM sorted# $", "ZPOPMIN sorted#", "ZREMRANGEBYSCORE sorted# 0 #",
            "XTRIM stream# MAXLEN #", "GETDEL lock#", "PEXPIRE hash# 3600000", "PERSIST lock#", "PUBLISH events $"]
ADDITIONS = ["SET string# $", "SET string# $ XX", "SET lock# $ NX PX 3600000", "APPEND string# $", "INCR counter#",
             "HSET hash# field# $", "HINCRBY hash# count 1", "RPUSH list# $", "RPOPLPUSH list# active#", "SADD set# $",
             "ZADD sorted# # $", "XADD stream# MAXLEN 5 0-* field $"]
CONTENTS = {"string": "GET @", "lock": "GET @", "counter": "GET @", "list": "LRANGE @ 0 -1", "active": "LRANGE @ 0 -1",
            "hash": "HGETALL @", "set": "SORT_RO @ ALPHA", "sorted": "ZRANGE @ 0 -1 WITHSCORES",
            "stream": "XRANGE @ - +"}
NUMBERS = range(4)


def is_refusal(reply):
    if isinstance(reply, list):
        return any(map(is_refusal, reply))
    return isinstance(reply, ErrorReply) and "OOM" in str(reply)


def form_of(reply):
    """What a client can see of a refusal: whether the last reply is an error, which, or which of its elements are."""
    if isinstance(reply, list):
        return "errors in the elements" if is_refusal(reply) else None
    return str(reply).split()[0] if isinstance(reply, ErrorReply) else None


class FullServers(contextlib.ExitStack):
    """Redis and holdfast with the same data. After `fill`, these exceed `maxmemory` on both."""

    MAXMEMORY = 4 * MB

    def __init__(self):
        super().__init__()
        self.server = self.enter_context(Server())
        self.ours = self.enter_context(self.server.connect())
        self.theirs = self.enter_context(self.enter_context(Server(binary=redis_8())).connect())

    def fill(self):
        assert not self.play([("SET", "backlog", "x" * 3 * self.MAXMEMORY)])
        assert not self.play([("CONFIG", "SET", "maxmemory", self.MAXMEMORY)])
        assert self.play([("RPUSH", "backlog:more", "job")])

    def play(self, requests):
        """Plays requests that Redis runs whole or not at all. Returns whether it has refused them."""
        expected, replies = self.theirs.ask_all(requests), self.ours.ask_all(requests)
        is_refused = is_refusal(expected)
        if is_refused and not is_refusal(replies):
            # holdfast may run more, such as locks. Redis then shows what the result must be.
            self.theirs.ask("CONFIG", "SET", "maxmemory", 0)
            expected = self.theirs.ask_all(requests)
            self.theirs.ask("CONFIG", "SET", "maxmemory", self.MAXMEMORY)
        if is_refusal(expected):
            assert form_of(replies[-1]) == form_of(expected[-1]), str(requests)[:1000]
        else:
            assert replies == expected, str(requests)[:1000]
        return is_refused

    def assert_same_data(self, what):
        reads = [read.replace("@", f"{name}{number}").split() for name, read in CONTENTS.items() for number in NUMBERS]
        assert self.ours.ask_all(reads) == self.theirs.ask_all(reads), what


@pytest.fixture
def servers():
    with FullServers() as servers:
        yield servers


def random_request(chance, kinds):
    fill = {"#": lambda: str(chance.choice(NUMBERS)), "$": lambda: "v" * chance.choice([1, 8, 40, 60])}
    return re.sub(r"[#$]", lambda found: fill[found[0]](), chance.choice(chance.choice(kinds))).split()


def random_program(chance):
    """A request, a script, or a transaction in which some requests are scripts."""
    def script(requests):
        calls = ", ".join("redis.call(" + ", ".join(f"'{word}'" for word in request) + ")" for request in requests)
        return ["EVAL", f"return {{{calls}}}", 0]

    def some(kinds):
        return [random_request(chance, kinds) for _ in range(chance.randint(1, 5))]

    kinds = chance.choice([[READS], [READS, REMOVALS], [READS, REMOVALS, ADDITIONS]])
    # Redis can stop a transaction halfway if one of its scripts adds data.
    queued = [script([it]) if chance.random() < 0.2 and ADDITIONS not in kinds else it for it in some(kinds)]
    return chance.choice([[random_request(chance, kinds)], [script(some(kinds))], [["MULTI"], *queued, ["EXEC"]]])


@pytest.mark.parametrize("nth", range(2 if IS_SHORT else 30))
def test_random_requests_transactions_and_scripts(servers, nth):
    chance = random.Random(SEED + nth)
    servers.play([random_request(chance, [ADDITIONS]) for _ in range(300)])
    servers.fill()

    # So few runs of each script add so little that none uses up its share.
    programs = [random_program(chance) for _ in range(120)] * 5
    chance.shuffle(programs)
    refused = 0
    for program in programs:
        refused += servers.play(program)
        servers.assert_same_data(program)
    assert 0 < refused < len(programs) / 2


JOB = "x" * 4000
PUSH = ["EVAL", "return redis.call('rpush', 'list1', ARGV[1])", 0, JOB]


@pytest.mark.parametrize("queued", [[["ZADD", "sorted0", 1, "id"], ["RPUSH", "list0", JOB], ["INCR", "counter0"]],
                                    [PUSH, ["RPUSH", "list0", JOB]], [PUSH]], ids=["commands", "mixed", "script"])
def test_transaction_just_above_the_limit_is_refused_as_on_redis(servers, queued):
    """Here the margin admits the first ones, so a later one is refused for another reason than far above the limit."""
    servers.theirs.ask("SET", "backlog", "x" * 3 * servers.MAXMEMORY)
    for connection in servers.ours, servers.theirs:
        connection.ask("CONFIG", "SET", "maxmemory", servers.MAXMEMORY)
    for _ in range(1500):
        assert servers.play([["MULTI"], *queued, ["EXEC"]])
    servers.assert_same_data(queued)
    assert servers.ours.ask("LLEN", "list0") + servers.ours.ask("LLEN", "list1") in range(500, 1200)


@pytest.mark.parametrize("is_transaction", [False, True])
def test_popped_jobs_make_room_as_on_redis(is_transaction):
    def pops_until_a_write_fits(**binary):
        push = [["MULTI"], ["LPUSH", "jobs", JOB], ["EXEC"]] if is_transaction else [["LPUSH", "jobs", JOB]]
        with Server("--maxmemory", 8 * MB, **binary) as server, server.connect() as connection:
            while not is_refusal(connection.ask_all(push)):
                pass
            attempt = [("RPOP", "jobs"), ("SET", "result", 2 * JOB)]
            with server.connect() as worker:
                return next(count for count in itertools.count(1) if not is_refusal(worker.ask_all(attempt)))

    # The first use of a command takes the room of six jobs.
    assert pops_until_a_write_fits() <= max(pops_until_a_write_fits(binary=redis_8()), 30)


def test_consumer_takes_batches_with_a_transaction(servers):
    servers.play([("RPUSH", "events", *range(1000))])
    servers.fill()
    for _ in range(10):
        assert not servers.play([["MULTI"], ["LRANGE", "events", 0, 99], ["LTRIM", "events", 100, -1], ["EXEC"]])
    assert not servers.play([["MULTI"], *[["EXISTS", "events"]] * 1000, ["EXEC"]])
    assert servers.ours.ask("EXISTS", "events") == 0


RENEW_AND_LOG = """redis.call('pexpire', KEYS[1], 3600000)
redis.call('xadd', KEYS[2], 'MAXLEN', 2000, ARGV[1], 'event', ('renewed'):rep(30)) return 1"""
SLIDING_WINDOW = """redis.call('zremrangebyscore', KEYS[1], 0, ARGV[1] - 2000)
redis.call('zadd', KEYS[1], ARGV[1], ARGV[1] .. ('.'):rep(1000)) redis.call('expire', KEYS[1], 3600) return 1"""


def capped_log(step, _):
    return [("EVAL", RENEW_AND_LOG, 2, "lock:job", "log", step)]


def sliding_windows(step, chance):
    return [("EVAL", SLIDING_WINDOW, 1, f"rate:{chance.randrange(100)}", step)]


def semaphore(step, _):
    """Many holders stay. Each further one comes with a script, and leaves with a command."""
    take = ("EVAL", SLIDING_WINDOW.replace("ARGV[1] - 2000", "0"), 1, "semaphore", step)
    return [take, ("ZREM", "semaphore", f"{step - 1500}{'.' * 1000}")]


@pytest.mark.parametrize("traffic", [capped_log, sliding_windows, semaphore])
def test_script_whose_data_do_not_grow_keeps_running(servers, traffic):
    chance = random.Random(SEED)

    def play(steps):
        for first in steps[::100]:
            assert not servers.play([it for step in range(first, first + 100) for it in traffic(step, chance)])

    servers.play([("SET", "lock:job", "me")])
    play(range(1, 3001))
    servers.fill()
    play(range(3001, 11_001 if IS_SHORT else 103_001))


def fill_with(connection, request):
    """Repeats a request until it is refused, and returns how often it has run."""
    count = 0
    while not is_refusal(connection.ask_all([request])):
        count += 1
    return count


@pytest.mark.parametrize("producer", ["command", "transaction", "throttles"])
@pytest.mark.parametrize("job_bytes", [1000, 11_000, 300_000])
def test_worker_files_the_job_that_it_has_taken_off_a_full_queue(job_bytes, producer):
    """The requests of Celery. Redis has room for the second one only if its buffers have not changed meanwhile."""
    def throttle():
        return "SET", f"seen:{next(numbers)}", 1, "NX"

    job, numbers = "x" * job_bytes, itertools.count()
    push = [["MULTI"], ["LPUSH", "celery", job], ["EXEC"]] if producer == "transaction" else [["LPUSH", "celery", job]]
    with Server("--maxmemory", 8 * MB) as server, server.connect() as app, server.connect() as poller:
        app.ask("SET", "other", "x" * 3 * MB)
        for _ in range(5):
            while not is_refusal(app.ask_all(push)):
                pass
            while producer == "throttles" and not is_refusal(app.ask_all([throttle() for _ in range(250)])):
                pass
            assert b"quota_memory_level:tight" in app.ask("INFO", "memory")

            with server.connect() as worker:
                message = poller.ask("BRPOP", "celery", 1)[1]
                writes = [["ZADD", "unacked_index", 1, "tag"], ["HSET", "unacked", "tag", message]]
                assert worker.ask_all([["MULTI"], *writes, ["EXEC"]])[-1] == [1, 1]
                worker.ask("DEL", "unacked_index", "unacked")


def test_deletion_of_short_keys_makes_room():
    def short_keys(first):
        return ["MSET", *[it for number in range(first, first + 500) for it in (number, 1)]]

    def jobs_after_deletion(**binary):
        with Server("--maxmemory", 12 * MB, **binary) as server, server.connect() as connection:
            count = 0
            while not is_refusal(connection.ask_all([short_keys(count)])):
                count += 500
            for digits in [0], range(1, 9):
                connection.ask_all([["DEL", *[n + digit for n in range(first, first + 1000, 10) for digit in digits]]
                                    for first in range(0, count, 1000)])
                assert connection.ask("SET", "new", 1) == b"OK"
            return fill_with(connection, ("RPUSH", "jobs", "x" * 100_000))

    assert jobs_after_deletion() >= 0.9 * jobs_after_deletion(binary=redis_8())


def test_release_that_stores_a_large_result_stays_near_maxmemory():
    finish = "redis.call('del', KEYS[1]) return redis.call('set', KEYS[2], ARGV[1], 'EX', 3600)"
    with Server("--maxmemory", 8 * MB) as server, server.connect() as connection:
        for number in range(200):
            assert connection.ask("SET", f"lock:{number}", "me", "NX", "PX", 3_600_000) == b"OK"
            refused = is_refusal(connection.ask_all([("EVAL", finish, 2, f"lock:{number}", number, "x" * 200_000)]))
            assert connection.ask_all([("EXISTS", f"lock:{number}"), ("EXISTS", number)]) == [refused, not refused]
        assert info(server)["used_memory"] < 11 * MB
