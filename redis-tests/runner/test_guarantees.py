"""Each promise in docs/concepts/guarantees.md has a test in redis-tests/README.md, and the gate runs all of these."""

import re
import subprocess
import sys

import pytest
from lib import ROOT

pytestmark = pytest.mark.gate

TABLE = (ROOT / "redis-tests/README.md").read_text().partition("\n## The tests of each promise\n")[2]
GUARANTEES = (ROOT / "docs/concepts/guarantees.md").read_text() + TABLE


@pytest.fixture(scope="module")
def gate():
    """The names of the tests that have the marker `gate`, and of the Rust tests that `make test-all` runs."""
    listing = subprocess.check_output([sys.executable, "-m", "pytest", "--collect-only", "-qq", "-m", "gate"],
                                      cwd=ROOT / "redis-tests", text=True)
    names = set(re.findall(r"\.py::(\w+)", listing))
    skipped = re.findall(r"--skip (\S+)", (ROOT / "Makefile").read_text())
    for file in [*ROOT.glob("src/**/*.rs"), *ROOT.glob("tests/**/*.rs")]:
        for name in re.findall(r"(?m)^ *#\[test]\s+(?:#\[.*\s+)*fn (\w+)", file.read_text()):
            if not any(word in f"{file.relative_to(ROOT)}::{name}" for word in skipped):
                names.add(name)
    return names


def gaps(page, gate):
    promises = re.findall(r"(?m)^(\d+)\. ", page)
    assert promises
    tests = {number: re.findall("`(.*?)`", cell) for number, cell in re.findall(r"(?m)^\| (\d+), .*? \|(.*)\|$", page)}
    return ([f"promise {number} has no test" for number in promises if not tests.get(number)]
            + [f"{name} is not in the gate" for names in tests.values() for name in names if name not in gate])


def test_gate_has_the_tests_of_each_promise(gate):
    assert gaps(GUARANTEES, gate) == []


def test_promise_without_a_test_is_noticed(gate):
    assert "promise 99 has no test" in gaps(GUARANTEES + "99. A new promise.\n", gate)


@pytest.mark.parametrize("name", ["test_rolling_restarts", "full_xfs_is_compacted_before_the_reserve_runs_out", "gone"])
def test_name_outside_the_gate_is_noticed(gate, name):
    assert f"{name} is not in the gate" in gaps(GUARANTEES + f"| 99, new | `{name}` |\n", gate)
