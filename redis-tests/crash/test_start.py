"""A kill at any step of an import or a save leads to no refusal, and loses no acknowledged change."""

import contextlib
import itertools
import shutil
import subprocess
from pathlib import Path

import pytest
from lib import BINARY
from lib.server import ConfiguredServer, StartFailed

TURN_OFF, TURN_ON = "CONFIG SET appendonly no", "CONFIG SET appendonly yes"
# Who has run in the directory, with which options and requests. Then the requests of the server that is killed.
CASES = {
    "import-of-a-dump": ("redis-server", [], [], ["INCR count", "SAVE", "INCR count"]),
    "import-of-both-files": ("redis-server", ["--appendonly", "yes"], [], ["INCR count", "SAVE"]),
    "journal-off-and-on": (BINARY, [], [], [TURN_OFF, "INCR count", "SAVE", TURN_ON, "INCR count", "SAVE"]),
    "import-of-a-dump-after-the-journal": (BINARY, [], [TURN_OFF], ["INCR count"]),
}


@pytest.fixture
def file(tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data/empty.conf").touch()
    return tmp_path / "data/empty.conf"


def run_until_killed(server, requests):
    """Returns the highest count that must survive, and whether all requests have run."""
    stored, count, has_journal = 2, 2, True
    with contextlib.suppress(StartFailed, OSError):
        server.start()
        for request in requests:
            reply = server.ask(*request.split())
            count = reply if request == "INCR count" else count
            has_journal = {TURN_OFF: False, TURN_ON: True}.get(request, has_journal)
            stored = count if has_journal or request == "SAVE" else stored
        return stored, True
    return stored, False


@pytest.mark.parametrize("case", CASES)
def test_kill_at_each_step(tmp_path, file, case):
    binary, options, earlier_requests, requests = CASES[case]
    with ConfiguredServer(binary, file, *options) as server:
        for request in "INCR count", *earlier_requests, "INCR count":
            server.ask(*request.split())
        server.terminate()
    library, source = tmp_path / "kill_at_step.so", Path(__file__).with_name("kill_at_step.c")
    subprocess.run(["cc", "-Wall", "-Werror", "-shared", "-fPIC", "-o", library, source], check=True)

    for step in itertools.count(1):
        copy = shutil.copytree(file.parent, tmp_path / "copy", ignore=shutil.ignore_patterns("holdfast.reserve*"))
        killed = ConfiguredServer(BINARY, copy / file.name)
        killed.environment = {"LD_PRELOAD": str(library), "KILL_AT_STEP": str(step)}
        stored, is_complete = run_until_killed(killed, requests)
        killed.kill()
        assert killed.process.returncode == -9, killed.log()

        with ConfiguredServer(BINARY, copy / file.name) as server:
            assert int(server.ask("GET", "count")) >= stored, f"step {step}"
            server.kill()
        shutil.rmtree(copy)
        if is_complete:
            break
    print(f"{step} steps")
    assert step > 10


def test_file_system_that_cannot_sync_a_directory_is_named(file):
    server = ConfiguredServer(BINARY, file)
    server.wrapper = ["strace", "-f", "-o", "/dev/null", "-P", file.parent, "-e", "inject=fsync:error=EINVAL"]
    with pytest.raises(StartFailed, match=r'file system of \S+ \(\S+\) cannot fsync a directory.*--save ""'), server:
        pass
    server.options = ["--save", ""]
    with server:
        assert server.ask("LOCK", "job", "a", "PX", 1000)
        server.kill()
