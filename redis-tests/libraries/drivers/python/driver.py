"""The driver of clients/python: `driver.py threads|asyncio HOW ADDRESSES`. ../../README.md has its protocol."""

import asyncio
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
# For each lock: what ends its wait, and the queue from which its task takes nested requests, and None to release.
cancels, inboxes = {}, {}


def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def say_held(name, lock):
    say(name, "held", ",".join(map(str, lock.tokens)), lock.owner)


def say_leader(name, leader):
    say(name, "leader", *((leader.token, leader.name) if leader else (0, "-")))


@contextmanager
def reporting(name):
    try:
        yield
    except (holdfast_lock.LockError, ValueError, asyncio.CancelledError) as error:
        say(name, "error", KINDS.get(type(error), "other"), repr(error))


def connect(module, how, addresses):
    if how == "urls":
        settings = {"ssl_ca_certs": os.environ["DRIVER_CA"]} if "DRIVER_CA" in os.environ else {}
        return holdfast_lock.connect(addresses, **settings)
    if how == "client":
        return holdfast_lock.connect(module.Redis.from_url(addresses))
    nodes = [(host, int(port)) for host, port in (each.split(":") for each in addresses.split(","))]
    if how == "sentinel":
        return holdfast_lock.connect(module.Sentinel(nodes).master_for("mymaster"))
    return holdfast_lock.connect(module.RedisCluster(startup_nodes=[module.cluster.ClusterNode(*at) for at in nodes]))


def request_of(command, _name, keys, ttl_ms, *rest):
    if command == "campaign":
        return locks.campaign(keys, rest[0], ttl=int(ttl_ms) / 1000)
    wait_ms, mode, _parent = rest
    return locks.lock(keys.split(","), ttl=int(ttl_ms) / 1000, wait=None if wait_ms == "-1" else int(wait_ms) / 1000,
                      shared=mode == "shared", limit=int(mode) if mode.isdigit() else None)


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
                say_held(name, lock)
                self.held[name] = lock
                while nested := inboxes[name].get():
                    self.hold(nested)
            self.held.pop(name, None)
            say(name, "released")

    def report_losses(self):
        while True:
            time.sleep(0.1 + len(self.held) / 2000)
            for name, lock in self.held.copy().items():
                if lock.lost.is_set():
                    del self.held[name]
                    say(name, "lost")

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
                say_held(name, lock)
                self.spawn(self.report_loss, name, lock)
                while nested := await inboxes[name].get():
                    await self.hold(nested)
            say(name, "released")

    async def report_loss(self, name, lock):
        await lock.wait_lost()
        say(name, "lost")

    async def observe(self, name, key):
        with reporting(name):
            async for leader in locks.observe(key):
                say_leader(name, leader)


def obey(style, words):
    match words:
        case ["lock", *_, "-"] | ["campaign", *_]:
            style.spawn(style.hold, words)
        case ["lock", *_, parent]:
            inboxes[parent].put_nowait(words)
        case ["release", name]:
            inboxes[name].put_nowait(None)
        case ["cancel", name]:
            cancels[name]()
        case ["observe", name, key]:
            style.spawn(style.observe, name, key)


uses_threads = sys.argv[1] == "threads"
locks = connect(redis if uses_threads else redis.asyncio, *sys.argv[2:])
say("- ready")
if uses_threads:
    Threads().main()
else:
    asyncio.run(Tasks().main())
