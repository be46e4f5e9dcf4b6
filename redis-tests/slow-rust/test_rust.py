"""Runs the Rust tests that `make test-all` skips."""

import os
import re
import time

import pytest
from lib import IS_LONG, ROOT, SEED
from lib.downloads import install


def run(client, command, **variables):
    status, out = client.command(command.split(), ROOT, os.environ | variables, None)
    print(out[-5000:])
    assert status == 0
    return out


def cargo_test(client, arguments, **variables):
    out = run(client, f"cargo test --no-fail-fast {arguments}", **variables)
    assert not re.findall("SKIPPED:.*", out), "a test cannot mount its disk"
    assert re.search(r"(?m)^(test result: ok\. [1-9]|Success)", out), "no test ran"


@pytest.mark.idle
def test_speed_and_memory(client):
    """The limits are those of a build without optimisation."""
    cargo_test(client, "--lib --test integration -- --test-threads 1 ::measured_")


def test_btrfs_and_xfs(client):
    install("mkfs.btrfs:btrfs-progs", "mkfs.xfs:xfsprogs")
    cargo_test(client, "--profile ci --test integration -- btrfs xfs")


def test_properties(client):
    cargo_test(client, "--profile ci --lib -- --skip ::measured_ --skip simulation::", PROPTEST_RNG_SEED=str(SEED))


def test_simulation(client):
    run(client, "cargo test --profile ci --lib --no-run")
    cargo_test(client, "--profile ci --lib locks_survive_random_faults", SIMULATION_SEEDS=f"{SEED}000..",
               SIMULATION_UNTIL=str(int(time.time()) + (1800 if IS_LONG else 180)))


def test_benchmarks_run(client):
    cargo_test(client, "--features benchmarks --bench micro")
