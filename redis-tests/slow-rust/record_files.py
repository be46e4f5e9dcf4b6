"""Records the files that a release writes, and its replies to requests for their data. tests/upgrade.rs opens them.

    HOLDFAST_BIN=PROGRAM redis-tests/lib/python redis-tests/slow-rust/record_files.py DIRECTORY LEVEL [KIND]

KIND is `cluster`, which is the default, `single`, or `restored` for a cluster with a complete set of users.

Each kind of data is written twice: before a snapshot of the first node, and after it. The files are copied while the
servers run, as a crash leaves them. Only the reserves and the zeros at the end of each segment are left out.
"""

import binascii
import contextlib
import os
import queue
import shlex
import socketserver
import struct
import sys
import threading
import time
from pathlib import Path

from lib import ROOT
from lib.nodes import Cluster, Node
from lib.resp import Error, ErrorReply, Status, TypedConnection, encode
from lib.server import Server
from lib.waiting import wait_until

# Ten years, because a lease continues while a server is down.
LEASE = "PX 315360000000"
# The year 2100.
UNIX_MS = 4102444800000
COPY_BY_DUMP = "return redis.call('RESTORE', KEYS[2], ARGV[1], redis.call('DUMP', KEYS[1]), 'ABSTTL')"
# `\v` stands for a line end.
LIBRARY = "#!lua name=old\vredis.register_function('f', function() end)"
ACQUIRE, RELEASE = ((ROOT / "benches" / name).read_text() for name in ("acquire.lua", "release.lua"))
THREAD = "8743c9c0-0795-4907-87fd-6c719a6b0001:1"
YEAR_MS = 31_536_000_000
# The places of the waiters outlast the restarts.
OPTIONS = ["--lock-session-timeout", 600]
# For each feature level: writes, then `?`, then the requests that show them. `@` stands for a prefix.
DATA = {
    0: f"""
        LOCK @lock a {LEASE} ? LOCK @lock b PX 1000 ; LOCK @lock a {LEASE} XX
        SET @string a NX {LEASE} ? GET @string ; PEXPIRE @string 1000 NX
        RPUSH @list a b ; SADD @set 1 2 ; ZADD @zset 1.5 a ? LRANGE @list 0 -1 ; SCARD @set ; ZSCORE @zset a
        SELECT 3 ; SET @other a ; SELECT 0 ? SELECT 3 ; GET @other ; SELECT 0""",
    1: f"""
        CONFIG SET lock-shared-tokens yes ; INCR redisson_lock_token:{{@fenced}} ? GET redisson_lock_token:{{@fenced}}
        LOCK @fenced a {LEASE} ? LOCK @fenced a {LEASE} XX""",
    2: f"""
        LOCK @rw a {LEASE} SHARED ; LOCK @rw b {LEASE} SHARED ? LOCK @rw c PX 1000 ; LOCK @rw b {LEASE} XX SHARED
        LOCK @permit a {LEASE} SHARED LIMIT 1 ? LOCK @permit b PX 1000 SHARED LIMIT 1
        MLOCK 2 @x @y a {LEASE} ? LOCK @y b PX 1000 ; MLOCK 2 @x @y a {LEASE} XX
        SET @blocklist a {LEASE} ? LOCKS LIST MATCH @blocklist
        HSET @hash a 1 b 2 ; HEXPIRE @hash 315360000 FIELDS 1 a ? HMGET @hash a b ; HEXPIRE @hash 1 NX FIELDS 1 a
        XADD @stream 1-1 a 1 ; XADD @stream 2-1 b 2 ; XADD @stream 3-1 c 3 ; XDEL @stream 3-1 ? XRANGE @stream - +
        XGROUP CREATE @stream g 0 ; XREADGROUP GROUP g c STREAMS @stream > ; XACK @stream g 1-1 ? XPENDING @stream g
        SETBIT @bits 100 1 ; BITFIELD @bits SET u8 0 7 ? BITCOUNT @bits ; GETBIT @bits 100
        PFADD @visitors a b c ? PFCOUNT @visitors
        GEOADD @places 13.4 52.5 a ? GEOHASH @places a""",
    5: f"""
        LOCK @revoked a {LEASE} ; LOCKREVOKE @revoked a ? HKEYS @revoked ; LOCK @revoked a PX 1000
        LOCK @read a {LEASE} SHARED ; LOCKREVOKE @read a ? LOCK @read a PX 1000 XX SHARED ; LOCK @read b PX 1000""",
    7: f"""
        EVAL "redis.call('SET', KEYS[1], unpack(ARGV))" 1 @scripted a {LEASE} ? GET @scripted ; SET @scripted b NX""",
    8: """
        SET @page a ; MSET @menu b @footer c ? MGET @page @menu @footer
        SETRANGE @edited 2000 a ; APPEND @edited b ? STRLEN @edited""",
    11: f"""
        SET @dated a PXAT {UNIX_MS} ; SET @dated b KEEPTTL ? GET @dated ; EXPIRETIME @dated
        SET @taken a NX ; PEXPIREAT @taken {UNIX_MS} ? EXPIRETIME @taken
        WATCH @w ; MULTI ; SET @plain:lock a ; SET @timed:lock a PXAT {UNIX_MS} ; EXEC ? MGET @plain:lock @timed:lock
        SET @swapped:lock a NX {LEASE} ; WATCH @w ; MULTI ; SET @swapped:lock b KEEPTTL ; EXEC ? GET @swapped:lock
        HSET @fields a 1 b 2 ; HPEXPIREAT @fields {UNIX_MS} FIELDS 1 a ? HEXPIRETIME @fields FIELDS 2 a b
        HSETEX @fields PXAT {UNIX_MS} FIELDS 1 c 3 ; HDEL @fields b ? HEXPIRETIME @fields FIELDS 2 b c
        MSETEX 2 @one a @two b PXAT {UNIX_MS} ? MGET @one @two ; EXPIRETIME @two
        EVAL "{COPY_BY_DUMP}" 2 @list @restored {UNIX_MS} ? LRANGE @restored 0 -1 ; EXPIRETIME @restored
        PFADD @dense a b ; PFDEBUG TODENSE @dense ? PFCOUNT @dense ; STRLEN @dense
        FUNCTION FLUSH ; FUNCTION LOAD "{LIBRARY}" ; FUNCTION DELETE old ? FUNCTION LIST
        SCRIPT LOAD "return 1" ; SCRIPT FLUSH ? SCRIPT EXISTS e0e1f9fabfc9d4800c877a703b823ac0578ff8db""",
    12: f"""
        SET @order:1 {THREAD} NX {LEASE} ; SET @order:1 {THREAD} XX {LEASE} ? GET @order:1""",
}
# What Redis 8.8 and Valkey 9 send to a replica. No client of holdfast can cause the effects of the last four.
FROM_SOURCE = [
    "SET followed a", "SET flushed a", "XGROUP CREATE events g 0 MKSTREAM",
    *(f"XADD events {number}-1 a b" for number in range(1, 5)),
    "XCLAIM events g c 0 2-1 3-1 4-1 TIME 1 RETRYCOUNT 1 FORCE JUSTID LASTID 4-1",
    "XDELEX events DELREF IDS 1 1-1", "XACKDEL events g KEEPREF IDS 1 2-1", "XNACK events g FAIL IDS 1 3-1",
    f"CLUSTER FLUSHSLOT {binascii.crc_hqx(b'flushed', 0) % 16384} SYNC",
]
REPLY_FRAME, STAMP_FRAME = 0, 3
# Only a cluster stores users and settings.
OF_CLUSTER = {
    0: "ACL SETUSER @user on >pw +get ~@* ? ACL DRYRUN @user GET @string ; CONFIG GET lock-shared-tokens",
    7: 'CONFIG SET lock-watchdog "@scripted 5m" ? CONFIG GET lock-watchdog',
    8: "CONFIG SET lock-memory-reserve no ? CONFIG GET lock-memory-reserve",
    9: "CONFIG SET cache-names @cached:* ? CONFIG GET cache-names",
    11: "ACL SETUSER @gone on ; ACL DELUSER @gone ? ACL USERS",
    12: 'CONFIG SET lock-max-hold "@hung:* 1h" ? CONFIG GET lock-max-hold',
}


class FixedNode(Node):
    """Has the ports that the test replaces."""

    @property
    def address(self):
        return f"{super().address}@{self.port + 10}"

    def arguments(self):
        return [*super().arguments(), "--cluster-port", self.port + 10]


class FixedCluster(Cluster):
    def make_nodes(self):
        return [FixedNode(f"{self.folder}/{number}", "127.0.0.1", 16200 + number) for number in range(3)]


def text(reply):
    """As the Rust tests show a reply."""
    assert not isinstance(reply, Error), reply
    if isinstance(reply, list):
        return f"[{', '.join(map(text, reply))}]"
    if isinstance(reply, bytes):
        return f"+{reply.decode()}" if isinstance(reply, Status) else f'"{reply.decode()}"'
    return "nil" if reply is None else f":{reply}"


class Master(socketserver.StreamRequestHandler):
    """Answers the handshake of a replica, sends an empty image and the next commands of the server's `streams`."""

    def handle(self):
        while header := self.rfile.readline():
            _, name, *_ = [self.rfile.readline().strip() for _ in range(2 * int(header[1:]))]
            if name == b"PSYNC":
                break
            self.wfile.write(encode(*divmod(time.time_ns() // 1000, 1_000_000)) if name == b"TIME" else b"+OK\r\n")
        else:
            return

        commands = ["SELECT 0", *self.server.streams.get()]
        self.wfile.write(b"+FULLRESYNC %s 0\r\n$18\r\nREDIS0010\xff%s" % (os.urandom(20).hex().encode(), bytes(8)))
        self.wfile.write(b"".join(encode(*command.split()) for command in commands))
        time.sleep(2)
        self.server.streams.task_done()


def take_over_from_redis(server):
    """The link passes through each of its states: it needs a second full sync, stops, and then follows to the end."""
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Master) as source:
        source.streams, source.daemon_threads = queue.Queue(), True
        threading.Thread(target=source.serve_forever, daemon=True).start()
        for commands in ["SET outdated a"], ["SET word a", "INCR word"], FROM_SOURCE:
            source.streams.put(commands)
            server.ask("REPLICAOF", *source.server_address)
            source.streams.join()
        server.ask("REPLICAOF", "NO", "ONE", "FORCE")
        source.shutdown()


def enqueue(server, key, owner, *mode):
    waiter = server.connect()
    waiter.send("LOCK", key, owner, "PX", 600_000, "BLOCK", 0, *mode)
    # The server logs a place when it is one second old.
    time.sleep(3)
    return waiter


def write_passing_effects(server):
    """Effects that leave no trace: a session lock, the place of a reader, and the eviction of a script."""
    with server.connect() as holder:
        holder.ask("LOCK", "passing", "a", "SESSION")
        with enqueue(server, "passing", "b", "SHARED") as reader:
            holder.ask("UNLOCK", "passing", "a")
            reader.reply()
        holder.ask("UNLOCK", "passing", "b")
        holder.ask_all([("EVAL", f"--{number}", 0) for number in range(501)])
        holder.ask("SCRIPT", "FLUSH")


def interrupt(server, crash):
    """Causes breaks, and deadlines that the server moves. `crash` kills the server, and returns when it leads again."""
    def lock(key, lease_ms):
        return "EVAL", ACQUIRE, 1, key, lease_ms, THREAD

    with server.connect(timeout=30) as connection:
        connection.ask(*lock("forgotten", 5 * YEAR_MS))
        connection.ask(*lock("refused", 30_000))
        connection.ask("LOCK", "resumed", "a", "PX", 50_000)
        server.stop()
        connection.send(*lock("stalled", 10 * YEAR_MS))
        time.sleep(3.5)
        server.resume()
        time.sleep(1)
    crash()

    # Only a reentry keeps this hold past its own lease, so the server refuses the next one.
    server.ask(*lock("refused", 20 * YEAR_MS))
    server.ask("EVAL", RELEASE, 3, "refused", "channel", "latch", 0, 20 * YEAR_MS, THREAD, "PUBLISH", 1000)
    wait_until("its own lease has ended", lambda: b"reentered-ms" in server.ask("LOCKS", "GET", "refused"), 60)
    with contextlib.suppress(ErrorReply):
        server.ask(*lock("refused", 20 * YEAR_MS))
    assert server.ask("HVALS", "refused") == [b"1"]
    server.ask("DEL", "resumed", "stalled", "latch")


def read_frame(link, wanted):
    """Returns the note of the next frame of this kind: see src/agent_protocol/frame.rs."""
    while True:
        kind, _, note_bytes, output_bytes = struct.unpack("<BHHI", link.file.read(9))
        content = link.file.read(note_bytes + output_bytes)
        if kind == wanted:
            return content[:note_bytes]


def write_with_receipt(server, key, file):
    """Writes as an agent does. `file` gets the fields of `AGENT LINK` with which it would ask for the lost reply."""
    def fields(sent, stamp):
        return secret + struct.pack("<QQ", 0, sent) + stamp

    link, secret = server.connect(), os.urandom(16)
    server.ask("SET", key, "only-in-the-receipt")
    link.send("AGENT", "LINK", fields(0, bytes(16)), bytes(2))
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(encode(fields(1, read_frame(link, STAMP_FRAME))))
    link.send("GETDEL", key)
    read_frame(link, REPLY_FRAME)
    return link


def record(servers, level, target, crash):
    leader, waiters = servers[0], []
    reads = ["DBSIZE", "MGET followed flushed outdated word", "XRANGE events - +", "XPENDING events g",
             f"PEXPIRE forgotten {10 * YEAR_MS} LT", "HVALS refused", "STRLEN large", "STRLEN long"]
    lines = [line for needed, part in DATA.items() if needed <= level for line in part.strip().split("\n")]
    lines += [line for needed, line in OF_CLUSTER.items() if needed <= level and len(servers) > 1]
    take_over_from_redis(leader)
    write_passing_effects(leader)
    if len(servers) == 1:
        # A snapshot has effects of its own for the origin of such large strings. Each node would keep a copy of them.
        leader.ask("SET", "large", "a" * (1 << 20))
        leader.ask("EVAL", "redis.call('SET', KEYS[1], ('a'):rep(70000))", 1, "long")

    for prefix in "early:", "late:":
        client = TypedConnection(leader.port)
        for line in lines:
            writes, requests = (part.split(" ; ") for part in line.replace("@", prefix).split(" ? "))
            text(client.ask_all([shlex.split(write.replace("\v", "\n")) for write in writes]))
            reads += requests
        waiters.append(enqueue(leader, f"{prefix}lock", "first"))
        waiters.append(write_with_receipt(leader, f"{prefix}receipt", target / f"{prefix[:-1]}.attach"))
        if prefix == "early:":
            leader.ask("BGREWRITEAOF")
            wait_until("the log is compacted", leader.has_snapshot)
            interrupt(leader, crash)

    save(servers, reads, target)


def save(servers, reads, target):
    # The copy comes first, because a renewal among the requests would write its lock again.
    time.sleep(1)
    for number, server in enumerate(servers):
        copy_files(server.directory, target / str(number))
    client = TypedConnection(servers[0].port)
    (target / "replies.txt").write_text("".join(f"{read} => {text(client.ask(*read.split()))}\n" for read in reads))


def copy_files(directory, target):
    (target / "appendonlydir").mkdir(parents=True)
    for file in directory.rglob("*"):
        if file.suffix in (".log", ".snapshot", ".manifest", ".conf"):
            content = file.read_bytes()
            assert file.suffix != ".log" or len(content) == 32 << 20, "the test restores this length"
            (target / file.relative_to(directory)).write_bytes(content.rstrip(b"\0" if file.suffix == ".log" else b""))


def record_single_server(level, target):
    def crash():
        server.terminate()
        server.start()
        server.kill()
        time.sleep(1)
        server.start()

    with Server("--appendonly", "yes", *OPTIONS) as server:
        record([server], level, target, crash)


def restart(cluster, *options):
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        node.options += options
        node.start(cluster.nodes)
    cluster.lead(cluster.nodes[0])


def record_restored_users(cluster, target):
    restart(cluster, "--user", "restored", "on", "+ping", "--user", "gone", "on", "--restore-users")
    leader = cluster.nodes[0]
    leader.ask("BGREWRITEAOF")
    wait_until("the log is compacted", leader.has_snapshot)
    leader.ask("ACL", "DELUSER", "gone")
    save(cluster.nodes, ["ACL USERS", "ACL DRYRUN restored PING"], target)


def main(target, level, kind="cluster"):
    if kind == "single":
        record_single_server(int(level), Path(target))
        return

    with FixedCluster(options=["--cluster-feature-level-max", level, *OPTIONS]) as cluster:
        cluster.wait_for_level(int(level))
        cluster.lead(cluster.nodes[0])
        if kind == "restored":
            record_restored_users(cluster, Path(target))
        else:
            record(cluster.nodes, int(level), Path(target), lambda: restart(cluster))


main(*sys.argv[1:])
