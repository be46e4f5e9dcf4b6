"""The pytest plugin that isolates tests from each other, and explains their failures."""

import contextlib
import inspect
import os
import random
import shlex
import shutil
import signal
import threading

import pytest

from lib import BINARY, ROOT, SEED, SIZE, crashes, evidence
from lib.processes import Worker, children

RESULTS = ROOT / "target" / "test-results"
# Beside the seed, these change what a test does.
VARIABLES = ("TEST_SIZE", "CHECK_SPEED", "HOLDFAST_BIN", "LANGUAGES", "SCENARIO", "ONLY", "PROFILE", "HELM")
SETTINGS = "".join(f"{name}={shlex.quote(os.environ[name])} " for name in VARIABLES if name in os.environ)
LOGS_SHOWN, LINES_SHOWN = 4, 12


def pytest_configure():
    # For the scripts and the client libraries that start a server.
    os.environ["HOLDFAST_BIN"] = str(BINARY)
    # Fixtures clean up after SIGTERM, as after Ctrl-C.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    os.register_at_fork(after_in_child=lambda: signal.signal(signal.SIGTERM, signal.SIG_DFL))
    threading.excepthook = crashes.report_thread


def pytest_report_header():
    return f"seed {SEED}, size {SIZE}"


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    random.seed(SEED)
    with evidence.Evidence(RESULTS / evidence.file_name(item.nodeid)) as evidence.current:
        shutil.rmtree(evidence.current.folder, ignore_errors=True)
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown():
    """A server can also crash while its fixture stops it."""
    try:
        return (yield)
    finally:
        crashes.check()


@pytest.fixture(autouse=True)
def end_leftover_processes():
    """Kills what a test has started and left running, except for processes with a session of their own."""
    before = children(os.getpid())
    yield
    for pid in set(children(os.getpid())).difference(before):
        with contextlib.suppress(ProcessLookupError):
            if os.getsid(pid) == os.getsid(0):
                os.kill(pid, signal.SIGKILL)


def pytest_pyfunc_call(pyfuncitem):
    """A test also fails if one of the checks of its `client` has failed, or if something has crashed."""
    test, fixtures = pyfuncitem.obj, pyfuncitem.funcargs

    def call():
        __tracebackhide__ = True
        try:
            with fixtures.get("client", contextlib.nullcontext()):
                test(**{name: fixtures[name] for name in inspect.signature(test).parameters})
        finally:
            crashes.check()

    def call_and_save():
        try:
            call()
        except BaseException:
            evidence.current.save()
            raise

    __tracebackhide__ = True
    if pyfuncitem.get_closest_marker("forked"):
        Worker(call_and_save, daemon=False).result(seconds=None)
    else:
        call()
    return True


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed:
        evidence.current.save()
        folder = evidence.current.folder
        command = f"TEST_SEED={SEED} {SETTINGS}redis-tests/run {shlex.quote(item.nodeid)}"
        report.advice = f"{command}\n    evidence: {folder.relative_to(ROOT)}"
        with (folder / "failure.txt").open("a") as file:
            print(command, report.longreprtext, report.capstdout, report.capstderr, sep="\n\n", file=file)
        for log in sorted(folder.glob("*.log"))[-LOGS_SHOWN:]:
            report.sections.append((f"end of {log.name}", "\n".join(log.read_text().splitlines()[-LINES_SHOWN:])))
    return report


def pytest_terminal_summary(terminalreporter):
    failures = terminalreporter.getreports("failed") + terminalreporter.getreports("error")
    if lines := [report.advice for report in failures if hasattr(report, "advice")]:
        terminalreporter.section("to repeat a failure")
        terminalreporter.line("\n".join(dict.fromkeys(lines)))
