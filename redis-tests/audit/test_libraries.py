"""Real lock libraries: healthy traffic has no finding, and a holder that stalls is a certain overlap."""

import importlib
import subprocess
from pathlib import Path

import pytest
from audit.auditing import findings, start_server, watching
from lib import ROOT, THIRD_PARTY
from lib.downloads import Downloads
from lib.jvm import REDISSON, redisson_class_path
from lib.packages import packages

PROGRAMS = Path(__file__).parent / "programs"
REDISSON_NAMES = {"watchdog:*", "fair:*", "catalog:*", "fenced:*", "spin:*"}


@pytest.fixture(scope="module",
                params=["redisson-3.20.0", f"redisson-{REDISSON}", "redis-py", "node-redlock", "redsync", "redislock"])
def program(request):
    """The command of a program in programs/, and the names of its locks."""
    downloads = Downloads(f"audit-{request.param}")
    if request.param == "redis-py":
        return [packages.python(), PROGRAMS / "traffic.py"], {"stock:*"}
    if request.param == "node-redlock":
        modules = downloads.npm(ioredis="6.2.0", redlock="5.0.0-beta.2") / "node_modules"
        return ["env", f"NODE_PATH={modules}", "node", PROGRAMS / "traffic.js"], {"stock:*"}
    if request.param in ("redsync", "redislock"):
        downloads.fetch(["go", "build", "-trimpath", "-buildvcs=false", "-gcflags=all=-N", "-o", downloads.home,
                         "./traffic"], cwd=THIRD_PARTY / "programs" / "go")
        return ["env", f"LIBRARY={request.param}", downloads.home / "traffic"], {"stock:*"}
    jars = redisson_class_path(request.param.removeprefix("redisson-"))
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", jars, PROGRAMS / "Traffic.java"], REDISSON_NAMES


def audit_program(kind, command, *arguments):
    with start_server(kind) as server, watching(server) as audit:
        subprocess.run([*command, str(server.port), *arguments], check=True, timeout=300)
        return audit.finish()


@pytest.mark.parametrize("kind", ["redis-7.0", "redis-8.8"])
def test_healthy_library_has_no_finding(kind, program):
    command, names = program
    report = audit_program(kind, command)
    assert findings(report) == set()
    assert {lock["name"] for lock in report["locks"]} == names
    assert all(lock["recognised"] and lock["holds"] >= 15 for lock in report["locks"])


def test_stalled_holder_is_a_certain_overlap(program):
    assert findings(audit_program("redis-7.0", program[0], "stalls"), "certain") == {"overlap"}


@pytest.mark.parametrize("language", ["python", "go", "node", "java", "rust"])
def test_own_library_has_no_finding(server, language, monkeypatch, tmp_path):
    """These libraries need LOCK, so they run on holdfast."""
    monkeypatch.syspath_prepend(ROOT / "redis-tests" / "libraries")
    command, *_ = importlib.import_module(f"languages.{language}").drivers(tmp_path).values()
    with watching(server) as audit:
        driver = importlib.import_module("driver").Driver(command, "urls", f"redis://{server.address}").ready()
        for keys, mode in [(["job:1"], "exclusive"), (["job:1"], "shared"), (["job:1", "job:2"], "exclusive")]:
            holder, waiter = driver.lock(*keys, mode=mode).held(), driver.lock("job:1")
            holder.release()
            waiter.held().release()
        driver.close()
        report = audit.finish()
    assert [(lock["name"], lock["holds"], lock["findings"]) for lock in report["locks"]] == [("job:*", 7, [])]
