"""Records the files that a release writes, and its replies to requests for their data. tests/upgrade.rs opens them.

    HOLDFAST_BIN=PROGRAM redis-tests/lib/python redis-tests/slow-rust/record_files.py DIRECTORY LEVEL [single]

Each kind of data is written twice: before a snapshot of the first node, and after it. The files are copied while the
servers run, as a crash leaves them. Only the reserves and the zeros at the end of each segment are left out.
"""

import os
import shlex
import struct
import sys
import time
from pathlib import Path

from lib.nodes import Cluster, Node
from lib.resp import Error, Status, TypedConnection, encode
from lib.server import Server
from lib.waiting import wait_until

# Ten years, because a lease continues while a server is down.
LEASE = "PX 315360000000"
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
}
REPLY_FRAME, STAMP_FRAME = 0, 3
# Only a cluster stores users and settings.
OF_CLUSTER = {
    0: "ACL SETUSER @user on >pw +get ~@* ? ACL DRYRUN @user GET @string ; CONFIG GET lock-shared-tokens",
    7: 'CONFIG SET lock-watchdog "@scripted 5m" ? CONFIG GET lock-watchdog',
    8: "CONFIG SET lock-memory-reserve no ? CONFIG GET lock-memory-reserve",
    9: "CONFIG SET cache-names @cached:* ? CONFIG GET cache-names",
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


def take_over_from_redis(server):
    with Server("--repl-diskless-sync-delay", 0, binary="redis-server") as source:
        source.ask("SET", "followed", "a")
        server.ask("REPLICAOF", source.host, source.port)
        wait_until("it follows", lambda: b"master_link_status:up" in server.ask("INFO", "replication"))
        server.ask("REPLICAOF", "NO", "ONE")


def enqueue(server, key, owner):
    waiter = server.connect()
    waiter.send("LOCK", key, owner, "PX", 600_000, "BLOCK", 0)
    # The server logs a place when it is one second old.
    time.sleep(3)
    return waiter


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


def record(servers, level, target):
    leader, reads, waiters = servers[0], ["DBSIZE", "GET followed"], []
    lines = [line for needed, part in DATA.items() if needed <= level for line in part.strip().splitlines()]
    lines += [line for needed, line in OF_CLUSTER.items() if needed <= level and len(servers) > 1]
    take_over_from_redis(leader)
    client = TypedConnection(leader.port)
    for prefix in "early:", "late:":
        for line in lines:
            writes, requests = (part.split(" ; ") for part in line.replace("@", prefix).split(" ? "))
            text(client.ask_all([shlex.split(write) for write in writes]))
            reads += requests
        waiters.append(enqueue(leader, f"{prefix}lock", "first"))
        waiters.append(write_with_receipt(leader, f"{prefix}receipt", target / f"{prefix[:-1]}.attach"))
        if prefix == "early:":
            leader.ask("BGREWRITEAOF")
            wait_until("the log is compacted", leader.has_snapshot)
    # The copy comes first, because a renewal among the requests would write its lock again.
    time.sleep(1)
    for number, server in enumerate(servers):
        copy_files(server.directory, target / str(number))
    (target / "replies.txt").write_text("".join(f"{read} => {text(client.ask(*read.split()))}\n" for read in reads))


def copy_files(directory, target):
    (target / "appendonlydir").mkdir(parents=True)
    for file in directory.rglob("*"):
        if file.suffix in (".log", ".snapshot", ".manifest", ".conf"):
            content = file.read_bytes()
            assert file.suffix != ".log" or len(content) == 32 << 20, "the test restores this length"
            (target / file.relative_to(directory)).write_bytes(content.rstrip(b"\0" if file.suffix == ".log" else b""))


def main(target, level, kind="cluster"):
    if kind == "single":
        with Server("--appendonly", "yes") as server:
            record([server], int(level), Path(target))
    else:
        with FixedCluster(options=["--cluster-feature-level-max", level]) as cluster:
            cluster.wait_for_level(int(level))
            cluster.lead(cluster.nodes[0])
            record(cluster.nodes, int(level), Path(target))


main(*sys.argv[1:])
