"""A comparison that needs only redis-benchmark. The page shows the same shell commands that run here."""

import re
import subprocess
from collections import defaultdict

from lib.server import Server
from markdown import compared, table
from setup import Setup, short_version

SCRIPT = """script="if redis.call('exists', KEYS[1]) == 1 then return redis.call('pttl', KEYS[1]) end
redis.call('hincrby', KEYS[1], ARGV[1], 1) redis.call('pexpire', KEYS[1], ARGV[2])\""""
LOAD = 'sha=$(redis-cli -p $port SCRIPT LOAD "$script")'
# Nearly each key is new, and no lease ends during the run.
LOCKS = {"`SET NX PX`": "SET lock:a:__rand_int__ me NX PX 600000",
         "the script": "EVALSHA $sha 1 lock:b:__rand_int__ me 600000"}
# The length of each pipeline, and the number of requests.
PIPELINES = {"no pipeline": (1, 100_000), "16 in a pipeline": (16, 400_000)}
ROUNDS = 5


def commands(setup: Setup) -> dict[str, str]:
    return {f"{lock}, {name}": f"redis-benchmark -p $port -q -r 1000000000 -n {setup.count(count)} -P {length} {words}"
            for name, (length, count) in PIPELINES.items() for lock, words in LOCKS.items()}


def instructions(setup: Setup) -> str:
    """Marked as `text`, because the suite `guides` would run a block of `sh`."""
    return "\n".join([
        "```text",
        'holdfast --port 6501 --save "" --dir "$(mktemp -d)" >/dev/null &',
        'redis-server --port 6502 --save "" --dir "$(mktemp -d)" >/dev/null &',
        "sleep 1",
        SCRIPT,
        "for port in 6501 6502; do",
        *(f"  {command}" for command in [LOAD, *commands(setup).values()]),
        "done",
        "kill %holdfast %redis-server",
        "```\n",
    ])


def rate(server: Server, command: str) -> float:
    """redis-benchmark fails if a reply is an error."""
    output = subprocess.check_output(["sh", "-c", f"port={server.port}\n{SCRIPT}\n{LOAD}\n{command}"], text=True)
    return float(re.findall(r"([\d.]+) requests per second", output)[-1])


def measure(setup: Setup) -> str:
    rounds: dict[str, list[list[float]]] = defaultdict(list)
    for _ in setup.rounds(ROUNDS):
        with Server() as holdfast, Server(binary=setup.new_redis) as redis:
            for name, command in commands(setup).items():
                rounds[name].append([rate(server, command) for server in (holdfast, redis)])

    rows = []
    for name, pairs in rounds.items():
        ratios = [ours / theirs for ours, theirs in pairs]
        rows.append([name, *compared(*zip(*pairs, strict=True)), f"{min(ratios):.2f}x to {max(ratios):.2f}x"])
    head = ["locks per second", "holdfast", short_version(setup.new_redis), "ratio", "ratio in a single run"]
    return instructions(setup) + "\n" + table(head, rows)
