"""Runs a unit of the test suite of Redis 7.0.15 with another program in the place of redis-server."""

import os
import re
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from lib import downloads

HERE = Path(__file__).resolve().parent
CACHE = downloads.CACHE / "official" / "source"
SUITE = CACHE / "redis-7.0.15"
# Only ends a unit that hangs.
UNIT_LIMIT_S = 600
WHOLE_UNIT = "*"


@dataclass
class Skip:
    """One line of skip.txt: a test that may fail or, with `!`, a test that is not started."""

    unit: str
    test: str
    reason: str
    never_run: bool


@dataclass
class Unit:
    """A unit: the expected results and the actual ones."""

    name: str
    expected: int
    required: bool
    passed: list = field(default_factory=list)
    failed: list = field(default_factory=list)
    broken: list = field(default_factory=list)
    skipped: int = 0

    @property
    def missing(self):
        return max(0, self.expected - len(self.passed) - len(self.failed))


def read_units():
    units = {}
    for line in (HERE / "units.txt").read_text().splitlines():
        if line.strip() and not line.startswith("#"):
            name, expected, *optional = line.split()
            units[name] = Unit(name, int(expected), not optional)
    return units


def read_skips(units):
    """`unit | test | reason`; a test with `!` is not started; the test `*` means the whole unit."""
    skips = []
    for number, line in enumerate((HERE / "skip.txt").read_text().splitlines(), 1):
        if not line.strip() or line.startswith("#"):
            continue
        # The name of a test can contain the separator; a unit and a reason cannot.
        unit, _, rest = line.partition(" | ")
        test, _, reason = rest.rpartition(" | ")
        never_run = test.startswith("!")
        if unit not in units or not test or not reason:
            pytest.fail(f"skip.txt:{number}: expected 'unit | test | reason' with a unit of units.txt")
        skips.append(Skip(unit, test.removeprefix("!"), reason, never_run))
    return skips


def apt(*command):
    """Runs apt-get for source packages with its own lists and cache, so the machine does not change."""
    home = CACHE / "apt"
    for folder in ("lists/partial", "cache/archives/partial", "parts"):
        (home / folder).mkdir(parents=True, exist_ok=True)
    options = {
        "Dir::Etc::sourcelist": "/dev/null",
        "Dir::Etc::sourceparts": home / "parts",
        "Dir::State::lists": home / "lists",
        "Dir::Cache": home / "cache",
        "APT::Sandbox::User": "",
    }
    words = [word for key, value in options.items() for word in ("-o", f"{key}={value}")]
    return subprocess.run(["apt-get", *words, *command], cwd=CACHE, capture_output=True, text=True, check=False)


def fetch_suite():
    """Downloads and unpacks the source package of Debian's redis, which contains the suite."""
    parts = CACHE / "apt" / "parts"
    parts.mkdir(parents=True, exist_ok=True)
    found = False
    for source in [Path("/etc/apt/sources.list"), Path("/etc/apt/sources.list.d/debian.sources")]:
        if source.exists():
            text = re.sub(r"^Types:.*$", "Types: deb-src", source.read_text(), flags=re.MULTILINE)
            text = re.sub(r"^deb ", "deb-src ", text, flags=re.MULTILINE)
            (parts / f"machine{source.suffix}").write_text(text)
            found = True
    if not found:
        pytest.fail("this machine has no package sources of Debian")
    print("downloading the source package of redis 7.0.15")
    steps = [apt("update"), apt("source", "redis")]
    if not (SUITE / "tests" / "test_helper.tcl").exists():
        pytest.fail("\n".join(step.stdout + step.stderr for step in steps) + f"\nthere is no suite in {SUITE}")


def copy_suite(folder, binary):
    """Copies the tests, and links the server and Debian's tools where these expect them."""
    downloads.install("tclsh:tcl", "dpkg-source:dpkg-dev")
    downloads.Downloads("official")._once(CACHE, SUITE.name, fetch_suite)
    shutil.copytree(SUITE / "tests", folder / "tests")
    (folder / "src").mkdir()
    (folder / "src" / "redis-server").symlink_to(binary)
    for name in ("redis-cli", "redis-benchmark", "redis-check-aof", "redis-check-rdb"):
        (folder / "src" / name).symlink_to(shutil.which(name))
    patch_suite(folder)


def patch_suite(suite):
    """Changes three things. The suite waits 10 s instead of two minutes for a server that does not start. After an
    error outside a test, only the tests of that server end: with --durable the suite intends this, but it then uses a
    server that it has already stopped, and ends the unit. An error inside a test fails that test. The test
    "CONFIG sanity" does not change the settings that only holdfast has and that are fixed at the start."""
    path = suite / "tests" / "support" / "server.tcl"
    text = path.read_text()
    text = text.replace("expr {120*1000/$checkperiod}", "expr {10*1000/$checkperiod}")
    report = 'send_data_packet $::test_server_fd err [join $details "\\n"]\n'
    skip_server = " " * 16 + "set ::tags [lrange $::tags 0 end-[llength $tags]]\n"
    skip_server += " " * 16 + "if {$::cur_test ne {}} { error $error $backtrace }\n" + " " * 16 + "return\n"
    broken = " " * 16 + report + " " * 12 + "} else {"
    path.write_text(text.replace(broken, " " * 16 + report + skip_server + " " * 12 + "} else {"))
    path = suite / "tests" / "unit" / "introspection.tcl"
    names = ("cluster-nodes sentinel-port sentinel-master-name sentinel-open-lookup tls-sentinel cluster-always-master "
             "masterauth-alternate tls-cluster-optional cluster-feature-level-max cluster-election-timeout "
             "requirepass-alternate cluster-bootstrap cluster-rejoin hide-user-data-from-log")
    immutable = f"set skip_configs {{ {names}\n"
    path.write_text(re.sub(r"set skip_configs \{.*\n", immutable, path.read_text()))


def run_unit(client, name, binary, **variables):
    """Returns the problems of the unit."""
    units, suite = read_units(), client.folder("suite")
    unit, skips = units[name], [skip for skip in read_skips(units) if skip.unit == name]
    copy_suite(suite, binary)
    # Between the cluster ports and the Sentinel ports of `free_port`.
    base = 22800 + os.getpid() % 40 * 100
    command = ["tclsh", "tests/test_helper.tcl", "--single", unit.name, "--clients", "1", "--durable"]
    command += ["--baseport", str(base + 40), "--portcount", "60"]
    for skip in skips:
        if skip.never_run:
            command += ["--skiptest", skip.test]
    status, out = client.command(command, suite, {**os.environ, "TERM": "dumb", "LC_ALL": "C.UTF-8", **variables},
                                 UNIT_LIMIT_S)
    if status not in (0, 1):
        unit.broken.append(status)
    read_results(unit, out)
    problems = find_problems(unit, skips)
    print(f"{len(unit.passed)} passed, {len(unit.failed)} failed, {unit.missing} did not run; {unit.skipped} excused")
    return problems


def read_results(unit, text):
    """Reads the lines `[ok]: NAME (N ms)` and `[err]: NAME in tests/UNIT.tcl`."""
    for line in text.splitlines():
        if match := re.fullmatch(r"\[ok\]: (.*) \(\d+ ms\)", line):
            unit.passed.append(match[1])
        elif match := re.fullmatch(r"\[err\]: (.*) in tests/\S+\.tcl", line):
            unit.failed.append(match[1])
        elif line.startswith(("[err]: ", "[exception]: ")):
            unit.broken.append(line)
        elif line.startswith("*** [err]"):
            break


def find_problems(unit, skips):
    """Returns the problems of the unit as sentences. Sets the number of failures that skip.txt permits."""
    listed = {skip.test for skip in skips}
    whole = WHOLE_UNIT in listed or not unit.required
    problems = []
    for name in sorted(listed - {WHOLE_UNIT}):
        if name in unit.passed and name not in unit.failed:
            problems.append(f"{unit.name}: passes, but skip.txt lists it: {name}")
    if WHOLE_UNIT in listed and not unit.failed and not unit.broken and unit.missing == 0:
        problems.append(f"{unit.name}: passes completely, but skip.txt lists it")
    if whole:
        unit.skipped = len(unit.failed) + unit.missing
        return problems
    unlisted = [name for name in unit.failed if name not in listed]
    problems += [f"{unit.name}: failed: {name}" for name in unlisted]
    absent = sum(skip.test not in unit.passed and skip.test not in unit.failed for skip in skips)
    unit.skipped = len(unit.failed) - len(unlisted) + min(unit.missing, absent)
    if unit.missing > absent:
        problems.append(f"{unit.name}: {unit.missing} tests did not run, and skip.txt lists only {absent} of them")
        problems += [f"{unit.name}: {line}" for line in unit.broken]
    return problems
