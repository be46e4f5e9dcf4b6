"""Each benchmark in benches/ runs to its end and prints its results. At this size, their figures mean nothing."""

import os

import pytest
from lib import BINARY, ROOT
from lib.downloads import install

BENCHES = ROOT / "benches"
# The file and the arguments of each run, and a text from the end of its results.
RUNS = [
    ("backup.py --short", "refused locks in all rounds"),
    ("backup.py --short --journal", "refused locks in all rounds"),
    ("catch_up.py --short", "rewritten MB per second"),
    ("growth/main.py --short", "A server has refused"),
    ("instructions.py BINARY", "| `LOCK .. SESSION`, `UNLOCK` | yes |"),
    ("instructions.py --agent BINARY", "| `LOCK .. SESSION`, `UNLOCK` | yes |"),
    ("instructions.py --follower BINARY", "| `LOCK .. SESSION`, `UNLOCK` |"),
    ("instructions.py --messages BINARY", "| a delivered message |"),
    ("migration.py --short", "locks beside"),
    ("tables/agents.py 200 1", "200 | "),
    ("tables/flash_sale.py holdfast --rounds 1 --seconds 1", "[] holdfast"),
    ("tables/lock_libraries.py --short go", "| Go: redsync | 32, one key |"),
]


def output_of(client, *command):
    status, out = client.command(command, ROOT, os.environ | {"HOLDFAST_BIN": str(BINARY), "CYCLES": "160"}, None)
    print(out)
    assert status == 0
    return out


@pytest.mark.idle
def test_tables(client):
    """This comes first, because it builds the load generator."""
    assert "saved in" in output_of(client, BENCHES / "run", "--short")


@pytest.mark.parametrize(("line", "result"), RUNS, ids=[line for line, _ in RUNS])
def test_tool(client, line, result):
    install("valgrind", "redis-benchmark:redis-tools")
    file, *arguments = (BINARY if word == "BINARY" else word for word in line.split())
    assert result in output_of(client, ROOT / "redis-tests/lib/python", BENCHES / file, *arguments)


def test_each_program_has_a_run():
    """`test_tables` covers the first two of the others. `make release` starts the third, in the suite `install`."""
    others = {"tables/main.py", "tables/contention.py", "training.py"}
    programs = {str(file.relative_to(BENCHES)) for file in BENCHES.rglob("*.py") if "__main__" in file.read_text()}
    assert programs == {line.split()[0] for line, _ in RUNS} | others
