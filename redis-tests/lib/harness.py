"""Runs the tests of a suite, also those of other test runners, and records their results.

A script creates one `Client`, records the result of each test, and calls `finish()`, which prints the results and
checks the failures against third-party/exceptions.txt.
"""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from lib import BINARY, THIRD_PARTY
from lib.downloads import CACHE, Downloads, Missing
from lib.processes import end_group
from lib.server import Server, StartFailed

CARGO_TARGET = CACHE / "cargo"
EXCEPTIONS = THIRD_PARTY / "exceptions.txt"
# Commands that holdfast does not have. If a test fails because one of them is unknown, it counts as skipped.
ABSENT = {
    "modules": r"module|\w+\.\w+",
    "moving data between servers": r"migrate|failover|psync|restore-asking",
}


class Client(Downloads):
    """A client or library under test: its packages, its servers, and the test results."""

    def __init__(self, name, title):
        super().__init__(name)
        self.name, self.title = name, title
        self.long = "--long" in sys.argv[1:]
        self.results = {}
        self.skips = Counter()
        self.notes = []
        self.running = set()
        self.recording = threading.Lock()
        self.started = time.monotonic()
        print(f"== {title}", flush=True)

    # -- servers

    @contextmanager
    def server(self, *options, binary=BINARY):
        """Starts a server. It is a failure if the server ends by itself."""
        with Server(*options, binary=binary, directory=tempfile.mkdtemp(dir=self.scratch.name)) as server:
            yield server
            if not server.runs():
                self.record("the server stays up", "failed", server.log())

    # -- running

    def pytest(self, python, cwd, *args, prefix="", env=None, path=(), limit_s=600):
        """Runs pytest. Records each test when it ends, so that a test that hangs does not lose the results before it.
        `path` are directories to import from, in addition to `cwd`."""
        record = Path(tempfile.mkdtemp(dir=self.scratch.name)) / "record"
        path = ":".join(str(folder) for folder in (THIRD_PARTY, cwd, *path))
        environment = {**os.environ, "PYTHONPATH": path, "PYTHONDONTWRITEBYTECODE": "", "RECORD": str(record),
                       **(env or {})}
        command = [python, "-m", "pytest", "-p", "pytest_record", "-p", "no:cacheprovider", "-q", "--tb=native",
                   *args]
        status, out = self.command(command, cwd, environment, limit_s)
        lines = record.read_text().splitlines() if record.exists() else []
        for line in lines:
            test, outcome, why = json.loads(line)
            self.record(prefix + test, outcome, why)
        if status not in (0, 1):
            self.record(f"{prefix}pytest runs to its end", "failed", f"status {status}: {out[-1500:]}")
        elif not lines:
            self.record(f"{prefix}pytest finds tests", "failed", out[-1500:])

    def tap(self, command, cwd, prefix="", env=None, limit_s=300):
        """Runs a program that prints its results in the Test Anything Protocol: `ok 1 - NAME`, `not ok 2 - NAME`, and
        the number of tests, `1..N`. The lines after a failed test are its reason."""
        for name, outcome, why in self._tap_results(command, cwd, {**os.environ, **(env or {})}, limit_s):
            self.record(prefix + name, outcome, why)

    def _tap_results(self, command, cwd, environment, limit_s):
        """Returns the results of one run: [(name, outcome, reason)]."""
        status, out = self.command(command, cwd, environment, limit_s)
        plan, checks = None, []
        for line in out.splitlines():
            if found := re.fullmatch(r"1\.\.(\d+)", line):
                plan = int(found[1])
            elif found := re.fullmatch(r"(not )?ok\b\s*\d*\s*(?:- )?(.*?)(?:\s# (?:SKIP|TODO)\b(.*))?", line):
                outcome = "skipped" if found[3] is not None else "failed" if found[1] else "passed"
                checks.append((found[2], outcome, [(found[3] or "").strip(" -")]))
            elif checks and not re.match(r"\s*at |#", line):  # neither a stack trace nor a comment
                checks[-1][2].append(line)
        failed = any(outcome == "failed" for _, outcome, _ in checks)
        complete = checks and plan == len(checks) and (status == 0 or failed)
        checks = [(name, outcome, "\n".join(why[:20])) for name, outcome, why in checks]
        if not complete:
            ran = f"status {status}, {len(checks)} of {plan}: {out[-1500:]}"
            checks.append(("the program runs to its end", "failed", ran))
        return checks

    def side_by_side(self, work, items, at_once=4):
        """Calls `work` for each of `items`, `at_once` at a time. For suites that mostly wait."""
        with ThreadPoolExecutor(at_once) as pool:
            list(pool.map(work, items))

    def go(self, cwd, *words, env=None, limit_s=900):
        """Runs `go` and returns (status, output). It compiles without optimization to save time. The first build still
        takes minutes."""
        self.fetch(["go", "mod", "download"], cwd=cwd)
        flags = "-trimpath -buildvcs=false -gcflags=all=-N"
        return self.command(["go", *words], cwd, {**os.environ, "GOFLAGS": flags, **(env or {})}, limit_s)

    def cargo(self, workspace, *args, limit_s=900):
        """Builds with cargo. All workspaces share one target directory."""
        status, out = self.command(["cargo", *args, "--locked"], workspace, self._cargo_env(), limit_s)
        if status != 0:
            raise Missing(f"cargo {' '.join(args)}: {out[-1500:]}")
        return CARGO_TARGET / "debug"

    def _cargo_env(self):
        return {**os.environ, "CARGO_TARGET_DIR": str(CARGO_TARGET), "CARGO_TERM_COLOR": "never", "RUST_BACKTRACE": "0"}

    def cargo_test(self, workspace, binary, *args, way="", env=None, skipped=None, limit_s=300):
        """Runs a test binary of `workspace`. A passed test whose output matches `skipped` counts as skipped. `way`
        identifies the run in the reason of a failure."""
        # Output of other programs on standard error would mix with the lines of the tests.
        command = ["sh", "-c", 'exec "$@" 2>errors', "sh", "cargo", "test", "--locked", "--test", binary, "--",
                   "--show-output", *args]
        status, out = self.command(command, workspace, {**self._cargo_env(), **(env or {})}, limit_s)
        said = {found[1]: found[2] for found in
                re.finditer(r"(?ms)^---- (\S+) stdout ----\n(.*?)(?=^---- |^successes:|^failures:|\Z)", out)}
        count = 0
        for test, outcome in re.findall(r"(?m)^test (\S+)(?: - should panic)? \.\.\. (ok|FAILED|ignored.*)$", out):
            why = re.sub(r"(?m)^note: .*\n", "", said.get(test, ""))
            skip = re.search(skipped, why) if skipped and outcome == "ok" else None
            if skip or outcome.startswith("ignored"):
                self.record(test, "skipped", skip[0] if skip else outcome)
            else:
                self.record(test, "passed" if outcome == "ok" else "failed", f"{why.rstrip()} ({way})")
            count += 1
        plan = re.search(r"(?m)^running (\d+) tests?$", out)
        if not plan or int(plan[1]) != count or not count or status not in (0, 101):
            out += (workspace / "errors").read_text(errors="replace")
            self.record(f"{binary} runs to its end, {way}", "failed", f"status {status}, {count} ended: {out[-1500:]}")

    def command(self, command, cwd, environment, limit_s):
        """Runs a command and returns (status, output). At the time limit, it ends the whole process group."""
        out = Path(tempfile.mkdtemp(dir=self.scratch.name)) / "out"
        with out.open("wb") as file:
            process = subprocess.Popen([str(word) for word in command], cwd=cwd, env=environment, stdout=file,
                                       stderr=file, stdin=subprocess.DEVNULL, start_new_session=True)
            self.running.add(process)
            try:
                status = process.wait(timeout=limit_s)
            except subprocess.TimeoutExpired:
                status = f"stopped after {limit_s} s"
            finally:
                self.running.discard(process)
                end_group(process)
        text = out.read_text(errors="replace")
        (self.home / "last-output.log").write_text(text)
        return status, text

    def together(self, *jobs):
        """Runs jobs at the same time, each with its own server."""
        with ThreadPoolExecutor(len(jobs)) as pool:
            for job in [pool.submit(job) for job in jobs]:
                job.result()

    def stop(self, *_):
        """Handles SIGTERM: ends all running processes."""
        for process in list(self.running):
            end_group(process)
        sys.exit(143)

    # -- results

    def record(self, test, outcome, why=""):
        """`outcome` is passed, failed or skipped. A test that is recorded twice passes only if both results do."""
        test = re.sub(r"\s+", " ", test).strip()
        if outcome == "failed" and (family := absent_family(why)):
            outcome, why = "skipped", f"holdfast has no {family}"
        with self.recording:
            if outcome == "skipped":
                self.skips[re.sub(r"\s+", " ", why).strip() or "no reason given"] += 1
            elif self.results.get(test, ("passed",))[0] == "passed":
                self.results[test] = (outcome, why)

    @contextmanager
    def check(self, test):
        """Records the block as one test. The test fails if the block raises an error; the error goes no further."""
        try:
            yield
        except Missing:
            raise
        except Exception as error:  # noqa: BLE001 - the other tests must run after any error
            self.record(test, "failed", f"{type(error).__name__}: {error}".replace("\n", " ")[:600])
        else:
            self.record(test, "passed")

    def note(self, text):
        """Adds a line to the report, for example about omitted tests."""
        self.notes.append(text)

    def finish(self):
        listed = read_exceptions(self.name)
        failed = {test: why for test, (outcome, why) in self.results.items() if outcome == "failed"}
        passed = len(self.results) - len(failed)
        excused = {test: reason for test in failed for pattern, reason in listed.items() if matches(pattern, test)}
        against = [f"{test}\n      {last_line(why)}" for test, why in failed.items() if test not in excused]
        for pattern in listed:
            if not any(matches(pattern, test) for test in failed):
                known = any(matches(pattern, test) for test in self.results)
                against.append(f"{pattern}\n      stands in exceptions.txt, but "
                               + ("passes" if known else "there is no such test"))
        if not self.results:
            against.append("no test ran")
        for note in self.notes:
            print(f"  note: {note}")
        for reason, count in self.skips.most_common():
            print(f"  skipped {count}: {reason[:200]}")
        for reason, count in Counter(excused.values()).items():
            print(f"  excused {count}: {reason}")
        for line in against:
            print(f"  FAILED: {line}")
        skipped = sum(self.skips.values())
        print(f"{passed} passed, {len(against)} failed, {skipped} skipped, {len(excused)} excused "
              f"(in {time.monotonic() - self.started:.0f} s)", flush=True)
        self.scratch.cleanup()
        sys.exit(1 if against else 0)


def run(name, title, body):
    """Creates a client, calls `body` to run its tests, and finishes. A suite that cannot run counts as failed."""
    client = Client(name, title)
    signal.signal(signal.SIGTERM, client.stop)
    try:
        body(client)
    except (Missing, StartFailed) as error:
        client.record("the suite can run", "failed", str(error))
    client.finish()


def last_line(text):
    """Returns the last line that names an error, or else the last line."""
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    errors = [line for line in lines if re.match(r"(E\s+)?[\w.]*(Error|Exception)\b", line)]
    return (errors or lines or [""])[-1][:300]


def absent_family(why):
    """Returns the group in ABSENT that contains the last unknown command in `why`."""
    unknown = re.findall(r"unknown command [`'\"]?([\w.-]+)", why, re.IGNORECASE)
    return next((family for family, names in ABSENT.items()
                 if unknown and re.fullmatch(names, unknown[-1], re.IGNORECASE)), None)


def matches(pattern, test):
    """Returns whether a line in exceptions.txt matches `test`. `*` matches any text."""
    return re.fullmatch(".*".join(re.escape(part) for part in pattern.split("*")), test) is not None


def read_exceptions(client):
    """Returns {test: reason} from the lines `client | test | reason`."""
    listed = {}
    for number, line in enumerate(EXCEPTIONS.read_text().splitlines(), 1):
        if not line.strip() or line.startswith("#"):
            continue
        owner, _, rest = line.partition(" | ")
        test, _, reason = rest.rpartition(" | ")
        if not owner or not test or not reason:
            raise SystemExit(f"exceptions.txt:{number}: expected 'client | test | reason'")
        if owner == client:
            listed[test] = reason
    return listed
