"""Cuts the power of nodes during elections, compactions, snapshot transfers and changes of the members. All nodes must
start again, and a bare majority must have each acknowledged write, lock and token."""

import collections
import contextlib
import itertools
import random
import threading
import time

import pytest
from crash.rack import Rack
from lib import IS_SHORT, SEED, evidence
from lib.resp import ErrorReply

HOUR_MS, MEGABYTE = 3_600_000, 1 << 20
ALL_BUT_ENTRIES = "!(*.log)"
OPTIONS = ("--auto-aof-rewrite-min-size", "1mb", "--auto-aof-rewrite-min-interval", 1)

Grant = collections.namedtuple("Grant", "key owner token sent answered")


class LostChanges(AssertionError):
    pass


class Clients:
    """They race for locks that last an hour, append to lists, and read these. Use it with `with`."""

    def __init__(self, rack, first=0):
        self.rack, self.is_done, self.numbers = rack, False, itertools.count(first)
        self.grants, self.elements, self.checked = [], [], (0, 0)
        evidence.keep("history.txt", lambda: "\n".join(map(str, self.grants + self.elements)))
        self.threads = [threading.Thread(target=self.run, args=(number,), daemon=True) for number in range(5)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.is_done = True
        for thread in self.threads:
            thread.join()

    def run(self, number):
        chance = random.Random(number)
        while not self.is_done:
            time.sleep(0.03)
            node = chance.choice(self.rack.machines)
            with contextlib.suppress(OSError, ErrorReply), node.connect(1.5) as connection:
                while not self.is_done and node.is_on():
                    self.write(connection, f"list{number}") if number else self.read(connection)
                    time.sleep(chance.random() * 0.01)

    def read(self, connection):
        """What a reader has seen must not disappear either."""
        if (length := connection.ask("LLEN", "list1")) and (element := connection.ask("LINDEX", "list1", length - 1)):
            self.elements.append(("list1", length, element))

    def write(self, connection, name):
        number, sent = next(self.numbers), time.monotonic()
        key, owner = f"lock{number // 2}", f"owner{number}"
        connection.send("LOCK", key, owner, "PX", HOUR_MS)
        connection.send("RPUSH", name, number)
        if token := connection.reply():
            self.grants.append(Grant(key, owner, token, sent, time.monotonic()))
        self.elements.append((name, connection.reply(), b"%d" % number))

    def check(self):
        """Looks for the changes since the last check."""
        grants, elements = list(self.grants), list(self.elements)
        assert len({grant.key for grant in grants}) == len(grants), "a lock has two holders"
        assert len({grant.token for grant in grants}) == len(grants), "a token repeats"
        last_sent = 0
        for grant in sorted(grants, key=lambda grant: grant.token):
            assert grant.answered >= last_sent, f"token {grant.token} is larger than a later one"
            last_sent = max(last_sent, grant.sent)
        new = grants[self.checked[0]:], elements[self.checked[1]:]
        [lost] = self.rack.wait_until("a leader answers the check", lambda: [self.find_lost(*new)])
        if lost:
            raise LostChanges(f"{len(lost)} acknowledged changes are lost, such as {lost[0]} and {lost[-1]}")
        self.checked = len(grants), len(elements)

    def find_lost(self, grants, elements):
        with self.rack.leader().connect(10) as connection:
            lists = {name: connection.ask("LRANGE", name, 0, -1) for name in {name for name, _, _ in elements}}
            replies = connection.ask_all([("LOCKCHECK", it.key, it.owner, "TOKEN", it.token) for it in grants])
        lost = [f"{element} in {name}" for name, length, element in elements
                if lists[name][length - 1:length] != [element]]
        for grant, reply in zip(grants, replies, strict=True):
            if isinstance(reply, ErrorReply):
                if "NOTHELD" not in str(reply):
                    raise reply
                lost.append(grant.key)
        return lost


def around(rack, center):
    """This node alone, with a minority or a majority, or all nodes."""
    others = rack.others(center)
    half = len(rack.members) // 2
    return [center, *rack.chance.sample(others, rack.chance.choice([0, half - 1, half, len(others), len(others)]))]


def fill(rack, megabytes):
    for number in range(megabytes):
        rack.leader().attempt("SET", f"ballast{number % 3}", "x" * MEGABYTE)


# Each phase ends with a power failure, and returns when that was.

def load(rack, leader):
    if rack.chance.random() < 0.5:
        # The other disks commit.
        rack.chance.choice([leader, *rack.members]).stall_disk(1500)
    time.sleep(rack.chance.uniform(0.1, 0.8))
    rack.arm(rack.members, around(rack, leader), "*", "*", rack.chance.randint(1, 5))
    return rack.await_cut(2)


def election(rack, leader):
    others = rack.others(leader)
    rack.arm(others, around(rack, rack.chance.choice(others)), "*manifest", "*", rack.chance.randint(1, 9))
    rack.chance.choice([
        leader.darken, leader.end, lambda: leader.attempt("FAILOVER", port=leader.sentinel_port, seconds=0.1),
    ])()
    return rack.await_cut(5)


def replacement_of_entries(rack, leader):
    """The old leader stores entries that no other node gets, and loses its power while it takes the new ones."""
    others = rack.others(leader)
    for node in others:
        node.end()
    leader.attempt("SET", "uncommitted", 1, seconds=0.3)
    leader.stop()
    for node in others:
        node.boot()
    rack.wait_until("another node leads", lambda: any(node.leads() for node in others))
    rack.arm([leader], around(rack, leader), "*", "*", rack.chance.randint(1, 5))
    leader.resume()
    return rack.await_cut(5)


def write_until_cut(rack, leader, first, nth, *request):
    node = rack.chance.choice(rack.members)
    rack.arm([node], around(rack, node), first, ALL_BUT_ENTRIES, rack.chance.randint(1, nth))
    for _ in range(12):
        if not rack.control.cut_at:
            leader.attempt(*request, seconds=2)
            time.sleep(0.1)
    return rack.await_cut(2)


def compaction(rack, leader):
    return write_until_cut(rack, leader, "*snapshot*", 8, "SET", "ballast0", "y" * MEGABYTE)


def new_segment(rack, leader):
    script = f"redis.call('SET', KEYS[1], string.rep('z', {3 * MEGABYTE})) redis.call('DEL', KEYS[1])"
    return write_until_cut(rack, leader, "*next.part", 5, "EVAL", script, 1, "long")


def snapshot_transfer(rack, leader):
    def is_idle():
        return b"aof_rewrite_in_progress:0" in rack.leader().ask("INFO", "persistence")

    node = rack.chance.choice(rack.others(leader))
    rack.cut([node])
    fill(rack, 9)
    rack.wait_until("a compaction begins", lambda: is_idle() and rack.leader().ask("BGREWRITEAOF"))
    rack.wait_until("the compaction ends", is_idle)
    victims = rack.chance.choice([[node], [node], [rack.leader()], around(rack, node)])
    rack.arm([node], victims, "*received*", "*", rack.chance.randint(1, 9))
    node.boot()
    return rack.await_cut(6)


def recovery(rack, leader):
    """A second failure while the nodes recover from the first."""
    victims = around(rack, leader)
    rack.cut(victims, is_torn=True)
    rack.arm(victims, victims, "*", "*", rack.chance.randint(1, 8 * len(victims)))
    for node in victims:
        node.boot()
    return rack.await_cut(4)


def member_change(rack, leader):
    """Adds the spare machine, and removes a member the next time. Or replaces a member that has lost its files."""
    spare = [node for node in rack.machines if node not in rack.members]
    if spare:
        node = rack.chance.choice([*spare, *spare, rack.chance.choice(rack.others(leader))])
        rack.boot_empty(node)
        request, nth = ("CLUSTER", "MEET", node.host, node.port), rack.chance.choice([8, 30])
    else:
        node = rack.chance.choice(rack.members)
        request, nth = ("CLUSTER", "FORGET", rack.voters(leader)[node]), 8
    rack.arm(rack.members, around(rack, leader), "*manifest", ALL_BUT_ENTRIES, rack.chance.randint(1, nth))
    leader.attempt(*request, port=leader.sentinel_port, seconds=0.5)
    when = rack.await_cut(4)

    # The majority depends on the outcome, so all nodes start, and the administrator repeats the request.
    def is_done():
        asked = rack.leader(leaving)
        asked.attempt(*request, port=asked.sentinel_port)
        return node not in rack.voters(asked) if leaving else node.is_ready()

    leaving, dark = None if spare else node, [each for each in rack.members if each.is_dark()]
    rack.cut(dark, rack.chance.random() < 0.5)
    for each in dark:
        each.boot()
    rack.wait_until("the members have changed", is_done, leaving)
    if leaving:
        rack.wait_until("the removed node stops", lambda: not leaving.runs(), leaving)
        rack.members.remove(leaving)
        leaving.wipe()
    return f"{request[1]}, {dark} {when}"


PHASES = [load, election, compaction, snapshot_transfer, member_change, replacement_of_entries, recovery, load,
          member_change, new_segment, election]


def play(rack, phase):
    leader = rack.heal()
    for node in rack.machines:
        node.set_sync_ms(rack.chance.choice([0.5, 2, 10, 30, 100]))
    time.sleep(0.3)
    when = phase(rack, leader)
    dark = [node for node in rack.members if node.is_dark()]
    rack.cut(dark, rack.chance.random() < 0.5)
    print(f"  {phase.__name__}: leader {leader}, cut {dark or ''} {when}", flush=True)
    # Each majority must have all changes, so the other nodes start only after the check.
    down = [node for node in rack.members if not node.is_on()]
    for node in rack.chance.sample(down, max(len(down) - (len(rack.members) - 1) // 2, 0)):
        node.boot()


def bootstrap(rack):
    rack.arm(rack.members, around(rack, rack.members[0]), "*", "*", rack.chance.randint(1, 25 * len(rack.members)))
    for node in rack.members:
        node.set_sync_ms(rack.chance.choice([0.5, 5, 20]))
        node.boot()
    print(f"  bootstrap: cut {rack.await_cut(3)}", flush=True)
    rack.cut([node for node in rack.members if node.is_dark()], rack.chance.random() < 0.5)
    rack.heal()


def notices_ignored_syncs(rack):
    rack.control.ignored = b"*.log"
    with Clients(rack, first=10**9) as clients:
        rack.wait_until("locks are granted", lambda: len(clients.grants) > 20)
        rack.cut(rack.members)
    for node in rack.members:
        node.boot()
    try:
        clients.check()
    except AssertionError as error:
        # A node may also refuse its files.
        return isinstance(error, LostChanges) or "has ended" in str(error)
    return False


@pytest.mark.gate
def test_power_cuts(tmp_path):
    """Plays each phase once, and then repeats them for the rest of the time."""
    end = time.monotonic() + (10 if IS_SHORT else 120)
    with Rack(tmp_path, random.Random(SEED), options=OPTIONS) as rack:
        bootstrap(rack)
        fill(rack, 3)
        with Clients(rack) as clients:
            for phase in itertools.chain(PHASES, itertools.takewhile(lambda _: time.monotonic() < end,
                                                                     itertools.cycle(PHASES))):
                play(rack, phase)
                clients.check()
            rack.heal()
        assert clients.grants and clients.elements, "the clients got no reply"
        clients.checked = 0, 0
        clients.check()
        rack.wait_until("all nodes have equal data",
                        lambda: len({node.manage("DEBUG", "DIGEST") for node in rack.members}) == 1)
        print(f"{len(clients.grants)} locks and {len(clients.elements)} elements survived {rack.cuts} cuts of nodes")
        assert notices_ignored_syncs(rack), "the check does not notice a disk that ignores syncs"
