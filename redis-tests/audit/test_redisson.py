"""Each kind of lock of Redisson, with and without a lease: healthy, and with an overlap. Checks the guide's table."""

import contextlib
import json
import re
import subprocess
import time
import urllib.request

import pytest
from audit.auditing import findings, guide_table, run, start_server
from audit.frameworks import PROGRAMS
from lib import BINARY
from lib.jvm import OPTIONS, redisson_class_path
from lib.processes import dialogue, free_port
from lib.waiting import wait_until

LEASE_S = 9
LONG_LEASE_S = 600
# Where Kinds.java has another name than the guide.
NAMES = {"non-reentrant": "once", "non-reentrant fair": "fairOnce", "Red": "red", "expirable semaphore": "permit",
         "`getMultiLock(group, values)`": "group"}
TABLE = {NAMES.get(name, name): cells for names, cells in guide_table("lock of Redisson 4.9").items()
         for name in ([names] if names in NAMES else names.split(", "))}
CASES = {f"{kind}:{mode}": cells for kind, cells in TABLE.items() for mode in ("leased", "renewed")}
# The others never expire, so they cannot overlap.
EXPIRING = [case for case in CASES if not case.startswith(("semaphore:", "permit:renewed"))]
SERVERS = ["redis-7.0", "holdfast"]


@pytest.fixture(scope="module")
def redisson():
    with dialogue(["java", *OPTIONS, "-cp", redisson_class_path(), PROGRAMS / "Kinds.java", LEASE_S]) as tell:
        def order(*words):
            assert tell(" ".join(map(str, words))) == "done"

        yield order


@contextlib.contextmanager
def audited(redisson, server, cases):
    """Connects Redisson. Yields a dictionary, which afterwards has the audit's locks for each case."""
    reports = {}
    with server.connect() as monitor:
        monitor.ask("MONITOR")
        redisson("connect", server.port, *cases)
        try:
            yield reports
        finally:
            redisson("close")

        server.ask("ECHO", "end")
        capture = ""
        while not capture.endswith('"ECHO" "end"\n'):
            capture += f"{monitor.reply().decode()}\n"

    # Each case has its own audit, which cannot learn the scripts from another one.
    requests = re.findall(r".*\n(?:\S+ \[0 lua\].*\n)*", capture)
    for case in cases:
        report = json.loads(run("--file", "-", "--json", input="".join(it for it in requests if case in it)).stdout)
        assert report["commands"] > 0 and report["skipped-lines"] == 0
        reports[case] = {"locks": [lock for lock in report["locks"] if case in lock["name"]]}


def listed(report):
    return min((lock["certainty"] for lock in report["locks"]), default="no")


def locks(server, *options):
    command = [BINARY, "locks", "--url", server.address, "--json", "--count", "500", *options]
    return json.loads(subprocess.check_output(command))


def alarming_metrics(port):
    """The series from which the alerts about locks come, unless they are zero."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    text = opener.open(f"http://127.0.0.1:{port}/metrics").read().decode()
    assert "\nholdfast_slow_lock_seconds" in text
    pattern = r'^(holdfast_(?:stuck_lock|lock_overlaps|lock_leases_expired|deadlocks|.*"gave_up"|.*"wait").*) (\S+)$'
    return [series for series, value in re.findall(pattern, text, re.MULTILINE) if float(value)]


@pytest.mark.parametrize("kind", SERVERS)
def test_healthy_lock_gets_no_finding_no_warning_and_no_alert(redisson, kind):
    port = free_port()
    options = ["--http-port", port] if kind == "holdfast" else []
    with start_server(kind, *options) as server:
        with audited(redisson, server, CASES) as reports:
            logged = len(server.log_file.read_text())
            redisson("contend", LONG_LEASE_S)
            redisson("take", LONG_LEASE_S)
            # Longer than the watchdog's lease, and than the default of lock-log-slower-than.
            time.sleep(LEASE_S + 3)
            if kind == "holdfast":
                wait_until("the server has examined the long holds", lambda: server.ask("LOCKS", "SLOW"))
                assert [lock for lock in locks(server) if lock.get("stuck")] == []
                assert alarming_metrics(port) == []
            redisson("release")

        if kind == "holdfast":
            assert server.log_file.read_text()[logged:] == ""

    seen = {case: (listed(report), findings(report)) for case, report in reports.items()}
    assert seen == {case: (cells[0], set()) for case, cells in CASES.items()}


@pytest.mark.parametrize("kind", SERVERS)
def test_overlap_is_reported_as_the_table_says(redisson, kind):
    with start_server(kind) as server, audited(redisson, server, EXPIRING) as reports:
        redisson("take", LEASE_S)
        keys = server.ask("SCAN", 0, "MATCH", "*:renewed:*", "TYPE", "hash", "COUNT", 1000)[1]
        deadlines = {key: server.ask("PEXPIRETIME", key) for key in keys}
        wait_until("the watchdog has renewed each lock", pause_s=0.5,
                   condition=lambda: all(server.ask("PEXPIRETIME", key) > at + 1000 for key, at in deadlines.items()))
        # No release succeeds, so nothing shows what its script is for.
        redisson("overlap", LONG_LEASE_S)

        if kind == "holdfast":
            overlaps = locks(server, "--overlaps")
            assert {re.search(r"\w+:\w+", it["key"])[0] for it in overlaps} == {
                case for case in EXPIRING if CASES[case][2] == "yes"}
            for it in overlaps:
                assert (it["client-name"], it["next-client-name"]) == ("first", "second")
                assert it["lease-ms"] == 1000 * LEASE_S
                assert ":leased:" in it["key"] or it["remedy"].startswith("No renewal came")

    found = {case: [it for lock in report["locks"] for it in lock["findings"]] for case, report in reports.items()}
    assert {case: {(it["id"], it["certainty"]) for it in found[case]} for case in EXPIRING} == {
        case: {("overlap", CASES[case][1])} - {("overlap", "no")} for case in EXPIRING}
    for case in EXPIRING:
        assert all(("renewals paused" in it["remedy"]) == case.endswith("renewed") for it in found[case]), case
