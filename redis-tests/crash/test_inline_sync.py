"""An I/O thread syncs small batches itself. Its other clients must not notice when the disk fails at that moment."""

import contextlib
import re
import select
import time
import urllib.request
from pathlib import Path

import pytest
from cluster.clocks import build
from lib.processes import free_port
from lib.resp import ErrorReply
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until

THREADS = pytest.mark.parametrize("threads", [pytest.param(1, marks=pytest.mark.gate), 3])


def has_reply(client, timeout_s):
    return bool(select.select([client.socket], [], [], timeout_s)[0])


class Victim(Server):
    """A server whose disk is fast, except for the fault that the next sync of an I/O thread gets."""

    def __init__(self, folder, threads):
        self.http_port, self.fault, self.hits = free_port(), folder / "fault", folder / "hits"
        super().__init__("--appendonly", "yes", "--io-threads", threads, "--http-port", self.http_port,
                         directory=folder)
        self.environment = {"LD_PRELOAD": str(build(folder, "inline_sync")), "FAULT": str(self.fault),
                            "HITS": str(self.hits)}
        self.hits.touch()

    def hit_count(self):
        return self.hits.stat().st_size

    def write_until_hit(self, client, fault):
        """Returns the number of acknowledged writes. The reply to one more is outstanding."""
        self.fault.symlink_to(fault)
        count, deadline = 0, time.monotonic() + LIMIT_S
        while time.monotonic() < deadline:
            client.send("INCR", "count")
            while not has_reply(client, 0.001):
                if self.hit_count():
                    return count
            count = client.reply()
        raise AssertionError("no I/O thread has synced a batch")

    def get(self, path):
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://127.0.0.1:{self.http_port}{path}", timeout=LIMIT_S) as response:
            return response.read().decode().strip()

    def status(self, field):
        return int(re.search(rf"{field}:\s+(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[1])


@THREADS
def test_others_are_served_while_an_io_thread_waits_for_the_disk(tmp_path, threads):
    with Victim(tmp_path, threads) as server, contextlib.ExitStack() as stack:
        writer, late, *others = (stack.enter_context(server.connect()) for _ in range(2 + threads))
        assert late.ask("SET", "short", "a", "PX", 1000) == b"OK"
        count = server.write_until_hit(writer, "hang")

        start = time.monotonic()
        assert [other.ask("PING") for other in others] == [b"PONG"] * threads
        print(f"  each I/O thread has answered after {1000 * (time.monotonic() - start):.0f} ms")
        assert b"connected_clients" in server.ask("INFO") and server.get("/healthz") == "ok"
        wait_until("the timers run", lambda: b"expired_keys:1" in others[0].ask("INFO", "stats"))
        wait_until("the log names the disk", lambda: "The disk hangs" in server.log())

        late.send("INCR", "count")
        assert not has_reply(writer, 0) and not has_reply(late, 0.1), "a reply has left before its sync"
        server.fault.unlink()
        assert (writer.reply(), late.reply()) == (count + 1, count + 2)
        wait_until("the disk is fast again", lambda: writer.ask("INCR", "count") and "keeps up again" in server.log())


@THREADS
def test_failed_sync_of_an_io_thread_ends_the_server_without_a_reply(tmp_path, threads):
    with Victim(tmp_path, threads) as server, server.connect() as writer:
        count = server.write_until_hit(writer, "error")
        assert server.ask("PING") == b"PONG"
        server.fault.unlink()
        with pytest.raises(ConnectionError):
            writer.reply()
        assert server.process.wait(LIMIT_S) == 1

        assert int(server.start().ask("GET", "count") or 0) in (count, count + 1)


@THREADS
def test_batch_of_an_io_thread_waits_for_space(tmp_path, threads):
    with Victim(tmp_path, threads) as server, server.connect() as writer:
        count = server.write_until_hit(writer, "full")
        wait_until("the server reports the full disk", lambda: b"aof_last_write_status:err" in server.ask("INFO"))
        with pytest.raises(ErrorReply, match="No space left"):
            server.ask("SET", "data", "x")
        assert not has_reply(writer, 0)

        server.fault.unlink()
        assert writer.reply() == count + 1
        server.kill()
        assert int(server.start().ask("GET", "count")) == count + 1


@THREADS
def test_stop_during_a_hanging_sync_answers_and_keeps_the_write(tmp_path, threads):
    with Victim(tmp_path, threads) as server, server.connect() as writer:
        count = server.write_until_hit(writer, "hang")
        server.process.terminate()
        wait_until("the server has begun to stop", lambda: "SIGTERM" in server.log())
        server.fault.unlink()
        assert writer.reply() == count + 1
        assert server.process.wait(LIMIT_S) == 0

        assert int(server.start().ask("GET", "count")) == count + 1


@pytest.mark.idle
def test_a_thousand_slow_syncs_leave_no_thread_and_no_memory(tmp_path):
    with Victim(tmp_path, 1) as server, server.connect() as writer:
        def sizes_after(hits):
            while server.hit_count() < hits:
                writer.ask("INCR", "count")
            return server.status("Threads"), server.status("VmHWM")

        server.fault.symlink_to("slow")
        (threads, peak_kb), (later_threads, later_peak_kb) = sizes_after(100), sizes_after(1100)
        print(f"  threads: {threads} and {later_threads}, peak: {peak_kb} and {later_peak_kb} kB")
        assert later_threads == threads and later_peak_kb < peak_kb + 1024
