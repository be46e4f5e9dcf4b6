"""The input, the errors and the safety of `holdfast audit`, on a real Redis."""

import json
import os
import pty
import shlex
import signal
import subprocess
import time

import pytest
from audit.auditing import findings, run, start_server, warnings, watching
from lib import BINARY
from lib.processes import running
from lib.waiting import LIMIT_S, wait_until

gate = pytest.mark.gate


@pytest.fixture
def redis():
    with start_server("redis-7.0") as server:
        yield server


def use_unsafe_lock(server, key="lock:1"):
    with server.connect() as connection:
        connection.ask_all([("SETNX", key, "secret"), ("EXPIRE", key, 600), ("EXPIRE", key, 600), ("DEL", key)] * 3)


@gate
def test_needs_only_the_permission_to_monitor(redis):
    redis.ask("ACL", "SETUSER", "audit", "on", ">pw", "+monitor")
    with watching(redis, f"redis://audit:pw@{redis.address}/3") as audit:
        use_unsafe_lock(redis)
        report = audit.finish()
    assert findings(report, "certain") == {"two-step", "plain-del", "blind-renewal"}
    assert warnings(report) == {"no-info", "disconnected"}


@gate
def test_remedies_work_and_pass_the_audit(redis):
    with watching(redis) as audit:
        use_unsafe_lock(redis)
        remedies = {it["id"]: shlex.split(it["command"]) for it in audit.finish()["locks"][0]["findings"]}
    with watching(redis) as audit:
        for owner in ("a", "b", "c"):
            steps = [("two-step", owner), ("blind-renewal", "x"), ("plain-del", "x"), ("blind-renewal", owner),
                     ("plain-del", owner)]
            replies = [redis.ask(*(word.replace("token", by) for word in remedies[step])) for step, by in steps]
            assert replies == [b"OK", None, None, 1, 1]
        report = audit.finish()
    assert [(lock["holds"], lock["lease-ms"], lock["findings"]) for lock in report["locks"]] == [(3, 600_000, [])]


@gate
def test_reads_a_capture_of_redis_cli_and_shows_no_value(redis, tmp_path):
    file = tmp_path / "capture"
    with file.open("w") as output, running(["redis-cli", "-p", redis.port, "monitor"], stdout=output):
        wait_until("redis-cli is connected", file.read_text)
        use_unsafe_lock(redis, "lock:\x1b[2J\n\x9b")
        wait_until("the capture is complete", lambda: file.read_text().count("\n") == 13)
    text = file.read_text() + f'{time.time():.6f} [0 a:1] "json.set" "a" "secret"\n1700000000.0 [0 a:1] "SE'
    piped = run("--file", "-", input=text)
    assert piped.returncode == 1
    assert all(part in piped.stdout for part in (r"lock:\u{1b}[2J\n", "lacks JSON.SET (1 call)", "skipped 1 line."))
    for output in (piped.stdout, run("--file", "-", "--json", input=text).stdout):
        assert "secret" not in output
        assert output.replace("\n", "").isprintable()
    for encoding in ("utf-8-sig", "utf-16"):
        file.write_text(text, encoding, newline="\r\n")
        assert run("--file", file).stdout == piped.stdout
    assert run("--file", file, "--exclude", "lock:*").returncode == 0


@gate
def test_capture_needs_no_final_line_break():
    capture = '1700000000.000000 [0 a:1] "GET" "a"\n1700000000.000000 [0 a:1] "SETNX" "lock:mail" "1"'
    whole, short = run("--file", "-", input=capture + "\n"), run("--file", "-", input=capture)
    assert (short.returncode, short.stdout) == (whole.returncode, whole.stdout) and "skipped 0" in short.stdout


@gate
def test_likely_lock_fails_the_audit_only_when_it_is_confirmed():
    capture = '1700000000.000000 [0 a:1] "SETNX" "job:mail" "1"\n1700000000.000000 [0 a:1] "DEL" "job:mail"\n' * 3
    for options, code, text in [([], 0, "Confirm it with --lock-names"), ([], 0, "Example: job:*,"),
                                (["--show-keys"], 0, "Example: job:mail,"),
                                (["--lock-names", "job:*"], 1, "Example: job:mail,")]:
        done = run("--file", "-", *options, input=capture)
        assert done.returncode == code
        assert text in done.stdout


@gate
def test_errors_name_their_cause(redis, tmp_path):
    redis.ask("ACL", "SETUSER", "shop", "on", ">pw", "+get")
    with start_server("redis-7.0", "--rename-command", "MONITOR", "") as renamed:
        for arguments, code, cause in [
            (["--url", renamed.address], 69, "renamed or disabled"),
            (["--url", f"shop:pw@{redis.address}"], 77, "+monitor"),
            (["--url", f"shop:wrong@{redis.address}"], 77, "WRONGPASS"),
            (["--url", redis.address, "--duration", "0"], 64, "above 0"),
            (["--url", f"{redis.address},{renamed.address}"], 64, renamed.address),
            (["--file", tmp_path / "missing"], 74, "No such file"),
            (["--file", "-"], 74, "skipped lines: 1"),
        ]:
            done = run(*arguments, input="OK\nsome text\n")
            assert (done.returncode, done.stdout) == (code, ""), arguments
            assert cause in done.stderr


@gate
def test_warns_of_eviction_replicas_and_shards(redis):
    def warnings_of(server):
        return warnings(json.loads(run("--url", server.address, "--duration", "1ms", "--json").stdout))

    assert warnings_of(redis) == set()
    redis.ask("CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", "volatile-lru")
    with start_server("redis-7.0", "--replicaof", redis.host, redis.port) as replica:
        wait_until("the replica is connected", lambda: b"connected_slaves:1" in redis.ask("INFO"))
        assert warnings_of(redis) == {"eviction", "replicas"}
        assert "audit its primary" in run("--url", replica.address).stderr
    with start_server("redis-7.0", "--cluster-enabled", "yes") as shard:
        assert warnings_of(shard) == {"one-shard"}
        with start_server("redis-7.0", "--cluster-enabled", "yes") as other:
            assert "one audit for each primary" in run("--url", f"{shard.address},{other.address}").stderr


def test_any_node_of_holdfast_shows_the_traffic_of_the_leader(cluster):
    cluster.leader().ask("ACL", "SETUSER", "audit", "on", ">pw", "+monitor")
    for url in [login + node.address for node in cluster.nodes for login in ("", "audit:pw@")]:
        with watching(cluster.leader(), url) as audit:
            use_unsafe_lock(cluster.leader())
            time.sleep(1)
            report = audit.interrupt()
        assert "plain-del" in findings(report, "certain")
        assert warnings(report) == {"interrupted"}


@gate
def test_idle_server_is_not_called_safe_and_a_terminal_shows_progress(redis):
    screen, terminal = pty.openpty()
    command = [BINARY, "audit", "--url", redis.address, "--duration", "1s"]
    assert "No lock was seen" in subprocess.check_output(command, stderr=terminal, text=True, timeout=LIMIT_S)
    assert b"\x1b[Kread 0 commands" in os.read(screen, 4096)
    assert b"rdb_changes_since_last_save:0\r" in redis.ask("INFO")
    os.close(screen)
    os.close(terminal)


@gate
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGTSTP])
def test_reports_after_a_signal(redis, number):
    with watching(redis) as audit:
        assert warnings(audit.interrupt(number)) == {"interrupted"}


@gate
def test_audit_that_is_cut_off_fails_without_a_finding(redis):
    with watching(redis) as audit:
        assert warnings(audit.finish()) == {"disconnected"}
        assert audit.process.returncode == 69


def test_disconnects_when_it_falls_behind(redis):
    with watching(redis) as audit, redis.connect() as connection:
        use_unsafe_lock(redis)
        time.sleep(1)
        audit.process.send_signal(signal.SIGSTOP)
        connection.ask_all([("SET", "page", "x" * 10_000)] * 1000)
        time.sleep(4)
        report = audit.interrupt(signal.SIGCONT)
    assert warnings(report) == {"fell-behind"}
    assert "plain-del" in findings(report)
