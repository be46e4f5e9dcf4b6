"""Sends random commands to holdfast and to a reference server, and compares replies and data. See README.md."""

import itertools
import random

import pytest
from compare.compare import COMMANDS_PER_SEED, FAMILIES, HANG_S, connect, first_difference, reference_program
from lib import IS_SHORT, SEED
from lib.server import Server
from lib.waiting import wait_until

FAILURES_SHOWN = 5


def compact(server):
    server.ask("BGREWRITEAOF")
    wait_until("the compaction ends", lambda: b"aof_rewrite_in_progress:0" in server.ask("INFO", "persistence"), HANG_S)
    info = server.ask("INFO", "persistence")
    assert b"aof_last_bgrewrite_status:ok" in info, info


def compare(family, seeds, reference, holdfast):
    """Returns the first failure of each seed that has one."""
    failures, data = {}, []

    def check(seed, what, expected, found):
        if difference := first_difference(expected, found):
            failures.setdefault(seed, f"{what}, {difference}")

    for db, seed in enumerate(seeds):
        commands = list(itertools.islice(family.commands(random.Random(seed)), COMMANDS_PER_SEED))
        with connect(reference, db, 2 + seed % 2) as one, connect(holdfast, db, 2 + seed % 2) as other:
            check(seed, "replies", family.exchange(one, commands), family.exchange(other, commands))
        data.append(family.data(holdfast, db))
        check(seed, "data", family.data(reference, db), data[db])
    for what, prepare in [("after a replay", lambda server: None), ("after a compaction", compact)]:
        prepare(holdfast)
        holdfast.kill()
        holdfast.start(HANG_S)
        for db, seed in enumerate(seeds):
            check(seed, f"data {what}", data[db], family.data(holdfast, db))
    return failures


@pytest.mark.parametrize("family", [pytest.param(it, id=it.name, marks=[pytest.mark.gate] * (it.reference == "7.0"))
                                    for it in FAMILIES])
def test_family_agrees_with_redis(family):
    seeds = range(SEED, SEED + (4 if IS_SHORT else 100))
    options = ["--databases", str(len(seeds)), "--bind", "127.0.0.1", *family.options]
    with (
        Server(*options, binary=reference_program(family.reference)) as reference,
        Server(*options, "--appendonly", "yes") as holdfast,
    ):
        failures = compare(family, seeds, reference, holdfast)
    assert not failures, "\n".join(f"seed {seed}: {failures[seed]}" for seed in sorted(failures)[:FAILURES_SHOWN])
