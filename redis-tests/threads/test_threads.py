"""Runs competing clients on a server with several I/O threads: contended locks, messages, blocked clients, client-side
caches, transactions, slow scripts, killed connections, changed settings, journal compaction. The thread sanitizer
reports data races; there must be none."""

import os
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from lib import ROOT
from lib.resp import Connection
from lib.server import Server

SECONDS = 20
RELEASE = (Path(__file__).resolve().parents[2] / "lua" / "reentrant_release.lua").read_text()
ACQUIRE = (Path(__file__).resolve().parents[2] / "lua" / "reentrant_acquire.lua").read_text()
SUPPRESSED = (
    # The standard library is built without the sanitizer, so it sees neither the fence before an Arc is freed, nor the
    # wait for the Mutex that guards the list of a channel's sleeping threads.
    "alloc::sync::Arc",
    "std::sync::mpmc::waker::SyncWaker",
    # tokio creates the state of a socket or a timer before it adds that to epoll, so no event can come earlier. The
    # sanitizer misses this order, because tokio adds it through a copy of the descriptor on which it waits.
    "tokio::runtime::io::registration_set::RegistrationSet>::allocate",
)

rounds = {}


def locks(connection, number):
    owner = f"client:{number}"
    if connection.ask("EVAL", ACQUIRE, 1, "lock", owner, 200)[0] == 1:
        connection.ask("INCR", "taken")
        connection.ask("EVAL", RELEASE, 1, "lock", owner, "lock:channel")


def messages(connection, number):
    connection.ask("PUBLISH", f"channel:{number % 3}", "x" * 100)
    connection.ask("SET", f"cached:{number % 7}", number, "PX", 5)


def queue(connection, number):
    connection.ask("RPUSH", "queue", number)
    connection.ask("MULTI")
    connection.ask("INCR", "queued")
    connection.ask("EXPIRE", "queued", 10)
    connection.ask("EXEC")


def blocked(connection, _):
    connection.ask("BLPOP", "queue", "0.05")


def administration(connection, number):
    settings = [("notify-keyspace-events", "KEA"), ("notify-keyspace-events", ""), ("maxmemory", "100mb"), ("hz", "20"),
                ("busy-reply-threshold", "20"), ("appendfsync", "everysec"), ("appendfsync", "always")]
    connection.ask("CONFIG", "SET", *settings[number % len(settings)])
    connection.ask("CLIENT", "LIST")
    connection.ask("INFO", "everything")
    connection.ask("BGREWRITEAOF")
    time.sleep(0.05)


def slow_scripts(connection, _):
    try:
        connection.ask("EVAL", "local n = 0 while n < 3000000 do n = n + 1 end return n", 0)
    except RuntimeError:
        pass  # The script was killed.
    time.sleep(0.3)


def kills(connection, _):
    for command in (("SCRIPT", "KILL"), ("CLIENT", "KILL", "TYPE", "pubsub")):
        try:
            connection.ask(*command)
        except RuntimeError:
            pass  # Nothing to kill.
    time.sleep(0.1)


def listener(port, end):
    """Subscribes, and receives invalidation messages. Connects again when it is killed."""
    while time.monotonic() < end:
        try:
            connection = Connection(port)
            connection.socket.settimeout(1)
            # Reads bytes without parsing, because push messages come between the replies.
            connection.socket.sendall(b"HELLO 3\r\nCLIENT TRACKING ON BCAST PREFIX cached:\r\n"
                                      b"SUBSCRIBE channel:0 channel:1 channel:2 lock:channel\r\n")
            while time.monotonic() < end and connection.socket.recv(65536):
                rounds["listener"] = rounds.get("listener", 0) + 1
        except OSError:
            pass


def client(port, end, act, number):
    """Calls `act` until `end`. Errors such as BUSY are expected."""
    while time.monotonic() < end:
        try:
            connection = Connection(port)
            while time.monotonic() < end:
                try:
                    act(connection, number)
                except RuntimeError as error:
                    if not str(error).startswith(("BUSY", "EXECABORT", "ERR Background")):
                        raise
                    if act is queue:
                        break  # A transaction may still be open.
                number += 1
                rounds[act.__name__] = rounds.get(act.__name__, 0) + 1
            connection.close()
        except OSError:
            pass


def build():
    """The stable compiler contains the sanitizer, but its flag is unstable. The standard library is built without it,
    so the sanitizer does not see when its Condvar unlocks a Mutex. Therefore tokio must use parking_lot."""
    target = "x86_64-unknown-linux-gnu"
    variables = {"RUSTC_BOOTSTRAP": "1", "CARGO_TARGET_DIR": "target/tsan", "CARGO_PROFILE_DEV_OPT_LEVEL": "1",
                 "RUSTFLAGS": "-Zsanitizer=thread -Cunsafe-allow-abi-mismatch=sanitizer --cfg tsan"}
    command = ["cargo", "build", "--quiet", "--target", target, "--bin", "holdfast", "--features", "tokio/parking_lot"]
    subprocess.run(command, cwd=ROOT, env=os.environ | variables, check=True)
    return ROOT / "target/tsan" / target / "debug/holdfast"


def test_no_data_race():
    server = Server("--io-threads", "3", "--appendonly", "yes", binary=build())
    with tempfile.TemporaryDirectory() as folder:
        suppressions = Path(folder, "suppressions")
        suppressions.write_text("".join(f"race:{name}\n" for name in SUPPRESSED))
        options = f"suppressions={suppressions} log_path={folder}/report exitcode=0 history_size=4"
        server.environment = {"TSAN_OPTIONS": options}
        with server:
            end = time.monotonic() + SECONDS
            crowd = [threading.Thread(target=listener, args=(server.port, end)) for _ in range(4)]
            acts = [locks] * 4 + [messages] * 3 + [queue] * 2 + [blocked] * 3 + [administration, slow_scripts, kills]
            crowd += [threading.Thread(target=client, args=(server.port, end, act, number))
                      for number, act in enumerate(acts)]
            [thread.start() for thread in crowd]
            [thread.join() for thread in crowd]
            alive = server.process.poll() is None
        reports = [path.read_text(errors="replace") for path in Path(folder).glob("report*")]
    races = [report for text in reports for report in text.split("==================") if "WARNING" in report]
    for race in races[:5]:
        print(race)
    print("rounds:", ", ".join(f"{name} {count}" for name, count in sorted(rounds.items())))
    assert not races
    assert alive, "the server has ended"
    assert len(rounds) == 8 and min(rounds.values()) >= 3, "a client made no progress"
