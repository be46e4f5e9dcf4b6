#!/usr/bin/env python3
"""Counts the instructions that the server executes for one lock cycle, with callgrind.

    instructions.py BINARY [BINARY ...]
    instructions.py --agent BINARY       a direct client, and one behind `holdfast agent`
    instructions.py --follower BINARY [BINARY ...]    what a follower needs to apply one entry of each cycle
    instructions.py --messages BINARY [BINARY ...]    what the delivery of a message to one of 500 subscribers needs

Unlike times, these counts hardly depend on the load of the machine. With several binaries, the table compares each with
the first. One client sends 16 cycles at a time. The start of the server and the kernel do not count. The environment
variable CYCLES changes the number of cycles, and of messages.
"""

import os
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from hashlib import sha1
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "redis-tests"))

from lib.nodes import Cluster, Node
from lib.resp import encode
from lib.waiting import wait_until

CYCLES = int(os.environ.get("CYCLES", "20000"))
PIPELINE = 16
SUBSCRIBERS = 500
# So many, because the server also checks each connection periodically, which adds more on a busy machine.
MESSAGES = max(CYCLES // 40, 1)
APPLY = "holdfast::database::effect::apply::apply"
OWNER = "8743c9c0-0795-4907-87fd-6c719a6b0001:1"
ACQUIRE, RELEASE = ((Path(__file__).parent / name).read_text() for name in ("acquire.lua", "release.lua"))
DELETE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end"

Cycle = Callable[[str], list[list[str]]]


def evalsha(script: str, keys: list[str], args: list[str]) -> list[str]:
    return ["EVALSHA", sha1(script.encode()).hexdigest(), str(len(keys)), *keys, *args]


def redisson(key: str) -> list[list[str]]:
    latch = f"redisson_unlock_latch:{{{key}}}:1"
    keys = [key, f"redisson_lock__channel:{{{key}}}", latch]
    release = evalsha(RELEASE, keys, ["0", "30000", OWNER, "PUBLISH", "13500"])
    return [evalsha(ACQUIRE, [key], ["30000", OWNER]), release, ["DEL", latch]]


WORKLOADS: dict[str, Cycle] = {
    "Redisson": redisson,
    "`SET NX PX`, compare and delete": lambda key: [
        ["SET", key, OWNER, "NX", "PX", "30000"],
        evalsha(DELETE, [key], [OWNER]),
    ],
    "`LOCK .. PX`, `UNLOCK`": lambda key: [["LOCK", key, OWNER, "PX", "30000"], ["UNLOCK", key, OWNER]],
    "`LOCK .. SESSION`, `UNLOCK`": lambda key: [["LOCK", key, OWNER, "SESSION"], ["UNLOCK", key, OWNER]],
}


def ask(connection: socket.socket, requests: list[list[str]]) -> list[bytes]:
    """Returns the lines of the replies. None may be an error."""
    arrays = [*requests, ["PING"]]
    words = (f"*{len(argv)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in argv) for argv in arrays)
    connection.sendall("".join(words).encode())
    replies = b""
    while not replies.endswith(b"+PONG\r\n"):
        replies += connection.recv(65536) or sys.exit("the server has closed the connection")
    lines = replies.split(b"\r\n")[:-2]
    if any(line.startswith(b"-") for line in lines):
        sys.exit(f"the server replies {replies!r}")
    return lines


def connect(path: str, server: subprocess.Popen[bytes]) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    while connection.connect_ex(path) != 0:
        if server.poll() is not None:
            sys.exit("the server does not start")
        time.sleep(0.1)
    return connection


@contextmanager
def through_agent(binary: str, path: str, server: subprocess.Popen[bytes]) -> Iterator[socket.socket]:
    connect(path, server).close()
    command = [binary, "agent", "--listen", f"{path}-agent", "--url", f"unix://{path}"]
    # Under callgrind, the server can take long to start.
    command += ["--request-timeout", "600", "--connection-timeout", "600"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as agent:
        try:
            with connect(f"{path}-agent", agent) as connection:
                yield connection
        finally:
            agent.terminate()


def run_cycles(connection: socket.socket, cycle: Cycle, cycles: int) -> None:
    for first in range(0, cycles, PIPELINE):
        batch = [argv for nth in range(first, first + PIPELINE) for argv in cycle(f"lock:{nth}")]
        if ask(connection, batch)[-1] != b":1":
            sys.exit("a cycle has not released its lock")


def count(
    binary: str,
    has_agent: bool,
    options: list[str],
    cycle: Cycle,
    cycles: int,
    *,
    prepare: Callable[[socket.socket], None] = lambda _: None,
) -> int:
    """All instructions of a server that starts, runs the cycles and ends. It has no journal unless `options` say so."""
    with tempfile.TemporaryDirectory() as directory:
        profile, path = Path(directory, "profile"), f"{directory}/socket"
        valgrind = ["valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={profile}"]
        settings = ["--port", "0", "--unixsocket", path, "--dir", directory, "--slowlog-log-slower-than", "-1",
                    "--save", ""]
        with subprocess.Popen([*valgrind, binary, *settings, *options], stdout=subprocess.DEVNULL) as server:
            try:
                with through_agent(binary, path, server) if has_agent else connect(path, server) as connection:
                    ask(connection, [["SCRIPT", "LOAD", script] for script in (ACQUIRE, RELEASE, DELETE)])
                    prepare(connection)
                    run_cycles(connection, cycle, cycles)
            finally:
                server.terminate()
        total = re.search(r"^(?:summary|totals): (\d+)", profile.read_text(), re.MULTILINE)
        return int(total[1]) if total else sys.exit("callgrind has written no total")


def wait_until_applied(leader: socket.socket, follower: Node, setting: str) -> None:
    """The lag of a follower says only what it has stored. But it logs a new setting when it applies that entry."""
    ask(leader, [["CONFIG", "SET", setting, "12345"]])
    wait_until("the follower has applied all entries", lambda: setting in follower.log(), 120)


def follower_count(binary: str, cycle: Cycle) -> float:
    """The instructions with which a follower applies one entry. Raft and the disk do not count, because their share
    depends on the size of the batches, and so on timing."""
    with tempfile.TemporaryDirectory() as directory:
        profile = Path(directory, "profile")
        valgrind = ["valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={profile}", "--compress-strings=no"]
        cluster = Cluster([binary] * 3)
        follower = cluster.nodes[-1]
        # The server is started through a command that ties it to this process.
        follower.wrapper = [*valgrind, "--trace-children=yes"]
        follower.options += ["--replica-priority", "0"]
        with cluster:
            cluster.wait_for_followers(120)
            leader = wait_until("another node leads", lambda: next(filter(Node.leads, cluster.nodes[:-1]), None), 120)
            with socket.create_connection((leader.host, leader.port)) as connection:
                ask(connection, [["SCRIPT", "LOAD", script] for script in (ACQUIRE, RELEASE, DELETE)])
                wait_until_applied(connection, follower, "slowlog-max-len")
                run_cycles(connection, cycle, CYCLES)
                wait_until_applied(connection, follower, "slowlog-log-slower-than")
            follower.terminate(120)

        # For each caller, the profile has the number of calls, and then their instructions with all that they call.
        callers = re.findall(rf"^cfn={APPLY}\ncalls=(\d+) .*\n\S+ (\d+)", profile.read_text(), re.MULTILINE)
        entries = sum(int(calls) for calls, _ in callers)
        if entries < CYCLES:
            sys.exit(f"the profile has only {entries} calls of {APPLY}")
        return sum(int(instructions) for _, instructions in callers) / entries


def compare_followers(binaries: list[str]) -> None:
    print("| entries of |", " | ".join(binaries), "|\n|---|" + "---:|" * len(binaries))
    for name, cycle in WORKLOADS.items():
        counts = [follower_count(binary, cycle) for binary in binaries]
        print(f"| {name} |", " | ".join(f"{it:.0f} ({it / counts[0]:.3f}x)" for it in counts), "|", flush=True)


def message_count(binary: str, messages: int) -> int:
    """Each message is received before the next one is published, so that no two share a write."""
    def publish(publisher: socket.socket) -> None:
        subscribers = [stack.enter_context(socket.socket(socket.AF_UNIX)) for _ in range(SUBSCRIBERS)]
        for subscriber in subscribers:
            subscriber.connect(publisher.getpeername())
            subscriber.sendall(encode("SUBSCRIBE", "news"))
            subscriber.recv(1024)

        expected = encode("message", "news", "0")
        for _ in range(messages):
            ask(publisher, [["PUBLISH", "news", "0"]])
            if any(subscriber.recv(1024) != expected for subscriber in subscribers):
                sys.exit("a subscriber has not received the message")

    # The subscribers outlive the server, which would otherwise close a varying number of them before it ends.
    with ExitStack() as stack:
        return count(binary, False, [], lambda _: [], 0, prepare=publish)


def compare_messages(binaries: list[str]) -> None:
    counts = [(message_count(it, MESSAGES) - message_count(it, 0)) / MESSAGES / SUBSCRIBERS for it in binaries]
    print("| |", " | ".join(binaries), "|\n|---|" + "---:|" * len(binaries))
    print("| a delivered message |", " | ".join(f"{it:.0f} ({it / counts[0]:.3f}x)" for it in counts), "|")


def main(arguments: list[str]) -> None:
    if arguments[0] == "--messages":
        compare_messages(arguments[1:])
        return
    if arguments[0] == "--follower":
        compare_followers(arguments[1:])
        return

    columns = {binary: (binary, False) for binary in arguments}
    if arguments[0] == "--agent":
        columns = {"direct": (arguments[-1], False), "through the agent": (arguments[-1], True)}
    print("| cycle | log |", " | ".join(columns), "|\n|---|---|" + "---:|" * len(columns))
    for log, options in {"no": [], "yes": ["--appendonly", "yes"]}.items():
        for name, cycle in WORKLOADS.items():
            totals = [count(*it, options, cycle, CYCLES) - count(*it, options, cycle, 0) for it in columns.values()]
            cells = [f"{total / CYCLES:.0f} ({total / totals[0]:.3f}x)" for total in totals]
            print(f"| {name} | {log} |", " | ".join(cells), "|", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:] or sys.exit(__doc__))
