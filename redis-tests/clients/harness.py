"""Shared code of the scripts in this directory: downloads packages, starts servers, and records results.

A script creates one `Client`, records the result of each test, and calls `finish()`, which prints the results and
checks the failures against exceptions.txt.
"""

import fcntl
import hashlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
CACHE = ROOT / "target" / "clients"
BINARY = Path(os.environ.get("HOLDFAST_BIN", ROOT / "target" / "release" / "holdfast")).absolute()
CARGO_TARGET = CACHE / "cargo"
EXCEPTIONS = HERE / "exceptions.txt"
# Build tools for source packages. Each suite lists its other packages.
BUILDERS = ("pip==25.3", "setuptools==80.9.0", "wheel==0.45.1", "hatchling==1.28.0")
# Commands that holdfast does not have. If a test fails because one of them is unknown, it counts as skipped.
ABSENT = {
    "modules": r"module|\w+\.\w+",
    "moving data between servers": r"migrate|failover|psync|restore-asking",
}
# Time limit for a download.
FETCH_LIMIT_S = 300


class Missing(Exception):
    """A suite cannot run."""


class Server:
    """A running server and its addresses."""

    def __init__(self, process, port, path, log):
        self.process, self.port, self.path, self.log = process, port, path, log


class Client:
    """A client or library under test: its packages, its servers, and the test results."""

    def __init__(self, name, title):
        self.name, self.title = name, title
        self.long = "--long" in sys.argv[1:]
        self.home = CACHE / name
        self.home.mkdir(parents=True, exist_ok=True)
        self.results = {}
        self.skips = Counter()
        self.notes = []
        self.running = set()
        self.recording = threading.Lock()
        self.started = time.monotonic()
        self.scratch = tempfile.TemporaryDirectory(prefix="holdfast-clients-")
        print(f"== {title}", flush=True)

    # -- downloads

    def _once(self, folder, key, make):
        """Runs `make` to fill `folder`, unless an earlier call with the same `key` has done so."""
        mark = folder / ".made-of"
        folder.parent.mkdir(parents=True, exist_ok=True)
        # Suites that run at the same time share some folders.
        with open(f"{folder}.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if mark.exists() and mark.read_text() == key:
                return
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            make()
            mark.write_text(key)

    def fetch(self, command, cwd=None, env=None):
        """Runs a command that downloads something. Repeats it once if it fails."""
        for attempt in (1, 2):
            try:
                done = subprocess.run([str(word) for word in command], cwd=cwd, capture_output=True, text=True,
                                      timeout=FETCH_LIMIT_S, check=False, env={**os.environ, **(env or {})})
            except FileNotFoundError as error:
                raise Missing(f"{command[0]} is needed") from error
            except subprocess.TimeoutExpired:
                done = None
            if done is not None and done.returncode == 0:
                return done.stdout
        output = "no answer" if done is None else (done.stdout + done.stderr)[-1500:]
        raise Missing(f"{' '.join(str(word) for word in command)}: {output}")

    def venv(self, *packages, name="venv"):
        """Returns a Python interpreter with `packages`, each with a fixed version."""
        folder = self.home / name
        python = folder / "bin" / "python"

        def make():
            self.fetch([sys.executable, "-m", "venv", "--without-pip", folder])
            pip = self._builder().parent / "pip"
            self.fetch([pip, "--python", python, "install", "-q", "--disable-pip-version-check", *packages])

        self._once(folder, f"{sys.version} {' '.join(packages)}", make)
        return python

    def _builder(self):
        folder = CACHE / "builder"

        def make():
            self.fetch([sys.executable, "-m", "venv", folder])
            self.fetch([folder / "bin" / "pip", "install", "-q", "--disable-pip-version-check", *BUILDERS])

        self._once(folder, f"{sys.version} {' '.join(BUILDERS)}", make)
        return folder / "bin" / "python"

    def sdist(self, package, version):
        """Returns the unpacked source package, which contains the tests. The wheel does not."""
        folder = self.home / "source"
        pip = self._builder().parent / "pip"
        env = {"PATH": f"{pip.parent}:{os.environ['PATH']}"}
        self._once(folder, f"{package} {version}", lambda: self.fetch(
            [pip, "download", "-q", "--disable-pip-version-check", "--no-deps", "--no-build-isolation", "--no-binary",
             ":all:", "-d", folder, f"{package}=={version}"], env=env))
        return self.unpack(folder)

    def npm_tarball(self, package, version):
        """Returns the unpacked npm package."""
        folder = self.home / "source"
        self._once(folder, f"{package} {version}",
                   lambda: self.fetch(["npm", "pack", "--silent", f"{package}@{version}"], cwd=folder))
        return self.unpack(folder)

    def unpack(self, folder):
        """Unpacks the archive in `folder` into a temporary directory, so that patches apply to the original files."""
        archive = next(path for path in folder.iterdir() if path.suffix in (".gz", ".tgz"))
        place = Path(tempfile.mkdtemp(dir=self.scratch.name))
        with tarfile.open(archive) as tar:
            tar.extractall(place, filter="data") if hasattr(tarfile, "data_filter") else tar.extractall(place)
        return next(place.iterdir())

    def npm(self, **packages):
        """Returns a directory with `packages` in node_modules. Names with special characters need `npm(**{...})`."""
        folder = self.home / "npm"
        pins = json.dumps({"private": True, "dependencies": packages})

        def make():
            (folder / "package.json").write_text(pins)
            self.fetch(["npm", "install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts"], cwd=folder)

        self._once(folder, pins, make)
        return folder

    def crate_tests(self, workspace, member, crate, patches=()):
        """Returns a copy of a cargo workspace in which `member` also contains the published tests of `crate`. `patches`
        are (file, old, new)."""
        command = ["cargo", "metadata", "--locked", "--format-version", "1", "--filter-platform", "host-tuple"]
        metadata = self.fetch(command, cwd=workspace)
        found = next(package for package in json.loads(metadata)["packages"] if package["name"] == crate)
        tests = Path(found["manifest_path"]).parent / "tests"
        copy = self.home / "workspace"

        def make():
            shutil.copytree(workspace, copy, dirs_exist_ok=True, ignore=shutil.ignore_patterns("target"))
            shutil.copytree(tests, copy / member / "tests")
            for file, old, new in patches:
                self.patch(copy / member / "tests" / file, old, new)

        ours = hashlib.sha256()
        for path in sorted(workspace.rglob("*")):
            ours.update(path.read_bytes() if path.is_file() else b"")
        self._once(copy, f"{crate} {found['version']} {patches} {ours.hexdigest()}", make)
        return copy

    def cargo(self, workspace, *args, limit_s=900):
        """Builds with cargo. All workspaces share one target directory."""
        status, out = self.command(["cargo", *args, "--locked"], workspace, self._cargo_env(), limit_s)
        if status != 0:
            raise Missing(f"cargo {' '.join(args)}: {out[-1500:]}")
        return CARGO_TARGET / "debug"

    def _cargo_env(self):
        return {**os.environ, "CARGO_TARGET_DIR": str(CARGO_TARGET), "CARGO_TERM_COLOR": "never", "RUST_BACKTRACE": "0"}

    def folder(self, name):
        """Returns a new temporary directory."""
        folder = Path(self.scratch.name) / name
        folder.mkdir()
        return folder

    def debian(self, package):
        """Returns the program with the name of a Debian package: the installed one, or one from the unpacked package.
        It does not install the package, because that would start a service."""
        if found := shutil.which(package):
            return Path(found)
        folder = self.home / "debian"

        def make():
            download = f"apt-get download {package}"
            self.fetch(["sh", "-c", f"{download} || {{ apt-get update && {download}; }}"], cwd=folder)
            self.fetch(["sh", "-c", "dpkg -x *.deb ."], cwd=folder)

        self._once(folder, package, make)
        return folder / "usr" / "bin" / package

    def maven(self, project):
        """Builds a Maven project and returns its output directory. The project writes its classes to `${out}/classes`
        and its dependencies to `${out}/lib`. Runs Maven only if a file of the project has changed."""
        folder = CACHE / "maven" / project.name
        digest = hashlib.sha256()
        for path in sorted([project / "pom.xml", *(project / "src").rglob("*.java")]):
            digest.update(f"{path.relative_to(project)}\0{path.read_text()}\0".encode())
        self._once(folder, digest.hexdigest(),
                   lambda: self.fetch(["mvn", "-B", "-q", f"-Dout={folder}", "process-classes"], cwd=project))
        return folder

    def jar(self, artifact):
        """Returns the jar of a Maven artifact, `group:name:version`, without its dependencies."""
        folder = self.home / "jar"
        self._once(folder, artifact, lambda: self.fetch(
            ["mvn", "-B", "-q", "dependency:copy", f"-Dartifact={artifact}", f"-DoutputDirectory={folder}"]))
        return next(folder.glob("*.jar"))

    def patch(self, path, old, new):
        """Replaces `old` in a downloaded file. It is an error if the file does not contain `old`."""
        text = path.read_text()
        if old not in text:
            raise Missing(f"{path.name} does not hold {old!r}")
        path.write_text(text.replace(old, new))

    def replace(self, folder, *changes):
        """Replaces text, such as a port, in all Python files below `folder`. `changes` are (old, new); each `old` must
        occur in at least one file."""
        files = {path: path.read_text() for path in folder.rglob("*.py")}
        for old, new in changes:
            if not any(old in text for text in files.values()):
                raise Missing(f"{folder.name} does not hold {old!r}")
            files = {path: text.replace(old, new) for path, text in files.items()}
        for path, text in files.items():
            path.write_text(text)

    # -- servers

    @contextmanager
    def server(self, *options, path=None, binary=BINARY):
        """Starts a server on a free port, with its own directory."""
        for _ in range(3):
            port = free_port()
            folder = Path(tempfile.mkdtemp(dir=self.scratch.name))
            # The server ends with this process, even if this process is killed.
            command = ["setpriv", "--pdeathsig", "KILL", binary]
            command += ["--port", port, "--dir", folder, "--save", "", *options]
            if path:
                command += ["--unixsocket", path]
            log = folder / "log"
            with log.open("wb") as out:
                process = subprocess.Popen([str(word) for word in command], stdout=out, stderr=out)
            if self._answers(process, port):
                break
            stop(process)
        else:
            raise Missing("the server does not answer: " + log.read_text(errors="replace")[-800:])
        try:
            yield Server(process, port, path, log)
            if process.poll() is not None:
                self.record("the server stays up", "failed", log.read_text(errors="replace")[-800:])
        finally:
            stop(process)

    def _answers(self, process, port):
        for _ in range(100):
            if process.poll() is not None:
                return False
            try:
                with socket.create_connection(("127.0.0.1", port), timeout=2) as connection:
                    connection.sendall(b"PING\r\n")
                    if connection.recv(64).startswith((b"+PONG", b"-NOAUTH")):
                        return True
            except OSError:
                pass
            time.sleep(0.05)
        return False

    # -- running

    def pytest(self, python, cwd, *args, prefix="", env=None, path=(), limit_s=600):
        """Runs pytest. Records each test when it ends, so that a test that hangs does not lose the results before it.
        `path` are directories to import from, in addition to `cwd`."""
        record = Path(tempfile.mkdtemp(dir=self.scratch.name)) / "record"
        path = ":".join(str(folder) for folder in (HERE, cwd, *path))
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

    def cargo_test(self, workspace, binary, *args, way="", env=None, skipped=None, limit_s=300):
        """Runs a test binary of `workspace`. A passed test whose output matches `skipped` counts as skipped. `way`
        identifies the run in the reason of a failure."""
        # Output of other programs on standard error would mix with the lines of the tests.
        command = ["sh", "-c", 'exec "$@" 2>errors', "sh", "cargo", "test", "--locked", "--test", binary, "--",
                   "--show-output", *args]
        status, out = self.command(command, workspace, {**self._cargo_env(), **(env or {})}, limit_s)
        said = {found[1]: found[2] for found in
                re.finditer(r"^---- (\S+) stdout ----\n(.*?)(?=^---- |^successes:|^failures:|\Z)", out, re.M | re.S)}
        count = 0
        for test, outcome in re.findall(r"^test (\S+)(?: - should panic)? \.\.\. (ok|FAILED|ignored.*)$", out, re.M):
            why = re.sub(r"^note: .*\n", "", said.get(test, ""), flags=re.M)
            skip = re.search(skipped, why) if skipped and outcome == "ok" else None
            if skip or outcome.startswith("ignored"):
                self.record(test, "skipped", skip[0] if skip else outcome)
            else:
                self.record(test, "passed" if outcome == "ok" else "failed", f"{why.rstrip()} ({way})")
            count += 1
        plan = re.search(r"^running (\d+) tests?$", out, re.M)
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
        except Exception as error:  # noqa: BLE001: the other tests must run after any error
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
        if not BINARY.exists():
            raise Missing(f"no server binary at {BINARY}: build it, or set HOLDFAST_BIN")
        body(client)
    except Missing as error:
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


def free_port():
    """Returns an unused port below the ephemeral range."""
    import random
    while True:
        port = random.randrange(20000, 32000)
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
                return port
            except OSError:
                continue


def stop(process):
    if process.poll() is None:
        process.terminate()
        try:
            process.wait(5)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def end_group(process):
    for number in (signal.SIGTERM, signal.SIGKILL):
        try:
            os.killpg(process.pid, number)
        except ProcessLookupError:
            return
        time.sleep(0.2)
