"""Runs the tests of other projects and languages as subprocesses, and collects several results in one test."""

import json
import os
import re
import subprocess
import tempfile
import threading
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from lib import BINARY, THIRD_PARTY, evidence
from lib.downloads import CACHE, Downloads, Missing
from lib.processes import end_group
from lib.server import Server

CARGO_TARGET = CACHE / "cargo"


class Client(Downloads):
    """A client or library under test: its packages, its servers, and the test results."""

    def __init__(self, name):
        super().__init__(name)
        self.results, self.skips = {}, Counter()
        self.running, self.recording = set(), threading.Lock()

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
            try:
                list(pool.map(work, items))
            except BaseException:
                # Otherwise the pool would wait for them after Ctrl-C.
                for process in list(self.running):
                    end_group(process)
                raise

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
            evidence.keep_log(Path(command[0]).name, out)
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
        return status, out.read_text(errors="replace")

    def together(self, *jobs):
        """Runs jobs at the same time, each with its own server."""
        self.side_by_side(lambda job: job(), jobs, len(jobs))

    # -- results

    def record(self, test, outcome, why=""):
        """`outcome` is passed, failed or skipped. A test that is recorded twice passes only if both results do."""
        test = re.sub(r"\s+", " ", test).strip()
        with self.recording:
            if outcome == "skipped":
                self.skips[re.sub(r"\s+", " ", why).strip() or "no reason given"] += 1
            elif self.results.get(test, ("passed",))[0] == "passed":
                self.results[test] = (outcome, why)

    @contextmanager
    def check(self, test):
        """A check whose failure does not end the test. Unlike a subtest of pytest, it can run in any thread."""
        try:
            yield
        except Exception:  # noqa: BLE001 - the other checks must run after any error
            self.record(test, "failed", traceback.format_exc())
        else:
            self.record(test, "passed")

    def failures(self):
        return {test: why for test, (outcome, why) in self.results.items() if outcome == "failed"}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        """Fails if a check has failed."""
        failures = self.failures()
        counts = Counter(outcome for outcome, _ in self.results.values())
        for reason, count in self.skips.most_common():
            print(f"skipped {count}: {reason[:200]}")
        if counts:
            print(f"{counts['passed']} checks passed", flush=True)
        if failures:
            raise AssertionError("\n\n".join(f"FAILED: {test}\n{why}" for test, why in failures.items()))
