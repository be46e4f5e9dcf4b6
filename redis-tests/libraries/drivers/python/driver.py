"""The driver of clients/python: `driver.py threads|asyncio HOW ADDRESSES`. ../../README.md has its protocol."""

import asyncio
import logging
import os
import queue
import sys
import threading
import time
from contextlib import contextmanager

import holdfast_lock
import redis
import redis.asyncio

KINDS = {
    holdfast_lock.LockBusy: "busy", holdfast_lock.LockLost: "lost", holdfast_lock.Deadlock: "deadlock",
    holdfast_lock.Unavailable: "unavailable", holdfast_lock.AccessDenied: "denied",
    holdfast_lock.WrongType: "wrongtype", holdfast_lock.NotHoldfast: "notholdfast",
    holdfast_lock.WaitCancelled: "cancelled", asyncio.CancelledError: "cancelled",
}
# For each lock: what ends its wait, and the queue from which its task takes nested requests, `release` and `fail`.
cancels, inboxes = {}, {}


def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def say_held(name, lock):
    say(name, "held", ",".join(map(str, lock.tokens)), lock.owner)


def say_leader(name, leader):
    say(name, "leader", *((leader.token, leader.name) if leader else (0, "-")))


def say_holders(name, holders):
    say(name, "holders", *(f"{it.owner},{it.token or 0},{ms(it.held)},{ms(it.left)}" for it in holders))


def say_event(event):
    say("- event", event.kind, ",".join(event.keys), ms(event.duration), event.reason or "-")


def ms(seconds):
    return -1 if seconds is None else round(1000 * seconds)


class Log(logging.Handler):
    def emit(self, record):
        say("- log", *self.format(record).split())


@contextmanager
def reporting(name):
    try:
        yield
    except (holdfast_lock.LockError, ValueError, asyncio.CancelledError) as error:
        reason = [error.reason] if isinstance(error, holdfast_lock.LockLost) else []
        say(name, "error", KINDS.get(type(error), "other"), *reason, repr(error), repr(error.__cause__))


def servers(module, how, addresses):
    if how == "urls":
        return addresses
    if how == "client":
        return module.Redis.from_url(addresses)
    nodes = [(host, int(port)) for host, port in (each.split(":") for each in addresses.split(","))]
    if how == "sentinel":
        return module.Sentinel(nodes).master_for("mymaster")
    return module.RedisCluster(startup_nodes=[module.cluster.ClusterNode(*at) for at in nodes])


def connect(servers):
    variables = {"ssl_ca_certs": "DRIVER_CA", "password": "DRIVER_PASSWORD"}
    settings = {name: os.environ[variable] for name, variable in variables.items() if variable in os.environ}
    return holdfast_lock.connect(servers, key_prefix=os.environ.get("DRIVER_PREFIX", ""),
                                 listener=say_event if os.environ.get("DRIVER_EVENTS") else None, **settings)


def request_of(command, _name, keys, ttl_ms, *rest):
    options = {"ttl": int(ttl_ms) / 1000}
    if command == "campaign":
        return locks.campaign(keys, rest[0], **options)
    for option, value in (word.split("=") for word in rest if "=" in word):
        options.update({"name": value} if option == "name" else {f"hold_at_{option}": int(value) / 1000})
    if command == "lock":
        options.update(shared=rest[1] == "shared", limit=int(rest[1]) if rest[1].isdigit() else None)
    if rest[0] == "skip":
        return locks.try_lock(keys, **options)
    return locks.lock(keys.split(","), wait=None if rest[0] == "-1" else int(rest[0]) / 1000, **options)


def is_nested(words):
    if words[0] == "fail":
        raise ValueError("the work has failed")
    return words[0] != "release"


class Threads:
    def __init__(self):
        self.held = {}

    def main(self):
        threading.stack_size(256 * 1024)
        self.spawn(self.report_losses)
        for line in sys.stdin:
            obey(self, line.split())

    def spawn(self, function, *arguments):
        threading.Thread(target=function, args=arguments, daemon=True).start()

    def hold(self, words):
        name = words[1]
        with reporting(name):
            request = request_of(*words)
            cancels[name], inboxes[name] = request.cancel, queue.SimpleQueue()
            with request as lock:
                if not lock:
                    return say(name, "skipped")
                say_held(name, lock)
                self.held[name] = lock
                while is_nested(nested := inboxes[name].get()):
                    self.hold(nested)
                if words[0] != "scoped":
                    lock.release()
            self.held.pop(name, None)
            say(name, "released")

    def report_losses(self):
        while True:
            time.sleep(0.03 + len(self.held) / 2000)
            for name, lock in self.held.copy().items():
                if lock.lost.is_set():
                    del self.held[name]
                    say(name, "lost", lock.reason)

    def holders(self, name, key):
        with reporting(name):
            say_holders(name, locks.holders(key))

    def drain(self, name, limit_ms):
        say(name, "drained", str(locks.drain(int(limit_ms) / 1000)).lower())

    def observe(self, name, key):
        with reporting(name):
            for leader in locks.observe(key):
                say_leader(name, leader)


class Tasks:
    def __init__(self):
        self.tasks = []

    async def main(self):
        lines = asyncio.StreamReader()
        await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
        async for line in lines:
            obey(self, line.decode().split())

    def spawn(self, function, *arguments):
        self.tasks.append(asyncio.create_task(function(*arguments)))

    async def hold(self, words):
        name = words[1]
        cancels[name], inboxes[name] = asyncio.current_task().cancel, asyncio.Queue()
        with reporting(name):
            async with request_of(*words) as lock:
                cancels[name] = lambda: None
                if not lock:
                    return say(name, "skipped")
                say_held(name, lock)
                self.spawn(self.report_loss, name, lock)
                while is_nested(nested := await inboxes[name].get()):
                    await self.hold(nested)
                if words[0] != "scoped":
                    await lock.release()
            say(name, "released")

    async def report_loss(self, name, lock):
        await lock.wait_lost()
        say(name, "lost", lock.reason)

    async def holders(self, name, key):
        with reporting(name):
            say_holders(name, await locks.holders_async(key))

    async def drain(self, name, limit_ms):
        say(name, "drained", str(await locks.drain_async(int(limit_ms) / 1000)).lower())

    async def observe(self, name, key):
        with reporting(name):
            async for leader in locks.observe(key):
                say_leader(name, leader)


def obey(style, words):
    global locks
    match words:
        case ["lock", _, _, _, _, _, parent, *_] if parent != "-":
            inboxes[parent].put_nowait(words)
        case ["lock" | "scoped" | "campaign", *_]:
            style.spawn(style.hold, words)
        case ["release" | "fail", name]:
            inboxes[name].put_nowait(words)
        case ["cancel", name]:
            cancels[name]()
        case ["observe" | "holders" | "drain" as command, name, argument]:
            style.spawn(getattr(style, command), name, argument)
        case ["close", name]:
            locks.close()
            say(name, "closed")
        case ["connect", name, *urls]:
            with reporting(name):
                earlier, locks = locks, connect(" ".join(urls))
                earlier.close()
                say(name, "connected")


logging.getLogger("holdfast_lock").addHandler(Log())
logging.getLogger("holdfast_lock").setLevel(logging.INFO)
uses_threads = sys.argv[1] == "threads"
locks = connect(servers(redis if uses_threads else redis.asyncio, *sys.argv[2:]))
say("- ready")
if uses_threads:
    Threads().main()
else:
    asyncio.run(Tasks().main())
