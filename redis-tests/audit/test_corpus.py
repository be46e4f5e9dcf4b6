"""Replays the command patterns of public lock code, with two clients that contend for each key."""

import csv
import pickle
import random
import re
import time
import uuid

import pytest
from audit.auditing import findings, start_server, watching
from lib import ROOT

LINES = (ROOT / "redis-tests" / "lib" / "lock_corpus.tsv").read_text().splitlines()
ROWS = list(csv.DictReader((line for line in LINES if not line.startswith("#")), delimiter="\t"))
ROUNDS = 8
IF_OWNER = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call(%s) end"
SET_IF_MISSING = "if not redis.call('get', KEYS[1]) then return redis.call('setex', KEYS[1], 600, ARGV[1]) end"
ENTER_HASH = """if redis.call('exists', KEYS[1]) == 1 and redis.call('hexists', KEYS[1], ARGV[1]) == 0 then return end
    redis.call('hincrby', KEYS[1], ARGV[1], 1) return redis.call('expire', KEYS[1], 600)"""
LEAVE_HASH = """if redis.call('hexists', KEYS[1], ARGV[1]) == 1 and redis.call('hincrby', KEYS[1], ARGV[1], -1) == 0
    then redis.call('del', KEYS[1]) end"""


def serialised(text):
    return b"\xac\xed\x00\x05t" + len(text).to_bytes(2) + text.encode()


def new_key(pattern, chance):
    parts = {"n": lambda: str(chance.randrange(10**6)), "hex": lambda: chance.randbytes(16).hex(), "jdk": str,
             "word": lambda: "".join(chance.choices("ghijklmnop", k=6)),
             "uuid_": lambda: str(uuid.UUID(bytes=chance.randbytes(16), version=4)).replace("-", "_")}
    key = re.sub(r"<(\w+)>", lambda part: parts[part[1]](), pattern)
    return serialised(key) if "<jdk>" in pattern else key


class Process:
    def __init__(self, connection, row, chance, lua_name):
        self.lua_name = lua_name
        self.connection, self.row, self.chance, self.id = connection, row, chance, uuid.UUID(bytes=chance.randbytes(16))
        self.key = self.value = None

    def ask(self, command, *words):
        return self.connection.ask(command, self.key, *words)

    def script(self, source):
        return self.connection.ask("EVAL", source.replace("redis.", f"{self.lua_name}."), 1, self.key, self.value)

    def watched(self, command, *words):
        self.connection.ask_all([("WATCH", self.key), ("GET", self.key), ("MULTI",), (command, self.key, *words),
                                 ("EXEC",)])

    def acquire(self, key):
        kind, _, encoding = self.row["value"].partition(" ")
        values = {"process": self.id.hex, "thread": f"{self.id}:1", "time": str(int(time.time())), "constant": "true",
                  "empty": ""}
        encode = {"": str, "jdk": serialised, "pickle": pickle.dumps}[encoding]
        self.key, self.value = key, encode(values.get(kind, self.chance.randbytes(16).hex()))
        ask, value = self.ask, self.value
        swap = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('set', KEYS[1], ARGV[2]) end"
        return {
            "SET NX PX": lambda: ask("SET", value, "NX", "EX", 600),
            "release, SET NX PX": lambda: self.play("release") or ask("SET", value, "NX", "EX", 600),
            "SETNX": lambda: ask("SETNX", value),
            "SETNX, EXPIRE": lambda: ask("SETNX", value) and ask("EXPIRE", 600),
            "GET, SETNX, EXPIRE": lambda: not ask("GET") and ask("SETNX", value) and ask("EXPIRE", 600),
            "SETNX, GET, GETSET": lambda: ask("SETNX", value) or not ask("GET"),
            "script: GET, SETEX": lambda: self.script(SET_IF_MISSING),
            "script: SET NX PX": lambda: self.script("return redis.call('set', KEYS[1], ARGV[1], 'NX', 'EX', 600)"),
            "SET 0 NX, script: swap, EXPIRE": lambda: self.connection.ask_all(
                [("SET", key, 0, "NX", "EX", 600), ("EVAL", swap, 1, key, 0, value)])[1] and ask("EXPIRE", 600),
            "Redisson": lambda: self.script(ENTER_HASH),
            "INCR": lambda: ask("INCR") == 1,
            "HINCRBY lock": lambda: ask("HINCRBY", "lock", 1) == 1,
            "SETNX, INCR": lambda: (ask("SETNX", 0), ask("INCR")),
            "SET 0 NX PX, INCR": lambda: (ask("SET", 0, "NX", "EX", 600), ask("INCR")),
        }[self.row["acquire"]]()

    def play(self, step):
        ask, guarded = self.ask, "'del', KEYS[1]" if step == "release" else "'expire', KEYS[1], 600"
        {
            "-": lambda: None,
            "script": lambda: self.script(IF_OWNER % guarded),
            "EXPIRE": lambda: ask("EXPIRE", 600),
            "GET, EXPIRE": lambda: ask("GET") and ask("EXPIRE", 600),
            "SET XX PX": lambda: ask("SET", self.value, "XX", "EX", 600),
            "WATCH, GET, PSETEX": lambda: self.watched("PSETEX", 600_000, self.value),
            **dict.fromkeys(("DEL", "DEL if in time", "DEL, also if refused"), lambda: ask("DEL")),
            "sometimes DEL": lambda: self.chance.random() < 0.2 and ask("DEL"),
            "GET, DEL": lambda: ask("GET") and ask("DEL"),
            "WATCH, GET, DEL": lambda: self.watched("DEL"),
            "GETDEL": lambda: ask("GETDEL"),
            "HSET lock 0": lambda: ask("HSET", "lock", 0),
            "Redisson": lambda: self.script(LEAVE_HASH),
        }[self.row[step]]()


def audit_row(server, row, lua_name):
    chance = random.Random(row["id"])
    with watching(server) as audit, server.connect() as first, server.connect() as second:
        holder, rival = Process(first, row, chance, lua_name), Process(second, row, chance, lua_name)
        for _ in range(ROUNDS):
            key = new_key(row["key"], chance)
            assert holder.acquire(key), row["id"]
            if not rival.acquire(key) and "if refused" in row["release"]:
                rival.play("release")
            holder.play("renew")
            holder.play("release")
            holder, rival = rival, holder
        return audit.finish()


@pytest.mark.parametrize(("kind", "lua_name"), [
    pytest.param("redis-7.0", "redis", marks=pytest.mark.gate), ("redis-6.2", "redis"), ("redis-8.8", "redis"),
    ("valkey-9.1", "redis"), ("valkey-9.1", "server"), ("holdfast", "redis"), ("holdfast", "server")])
def test_finds_the_labelled_mistakes_and_no_others(kind, lua_name):
    labelled, found, listed = set(), set(), set()
    likely = set()
    with start_server(kind) as server:
        for row in ROWS:
            mistakes = set(row["mistakes"].replace("constant", "constant-owner").split()) - {"-", "no-renewal"}
            report = audit_row(server, row, lua_name)
            assert (report["skipped-lines"], report["missing-commands"]) == (0, [])
            labelled |= {(row["id"], mistake) for mistake in mistakes}
            found |= {(row["id"], mistake) for mistake in findings(report)}
            listed |= {row["id"] for _ in report["locks"]}
            likely |= {row["id"] for lock in report["locks"] if lock["certainty"] == "likely"}
            assert not (row["id"] in likely and report["certain"])
    print(f"found {len(found & labelled)} of {len(labelled)} mistakes; missed {sorted(labelled - found)}")
    assert found <= labelled
    assert {name for name, _ in labelled - found} == {"magento"}
    # These have no lock's name, and their releases compare no owner.
    assert likely == {"n8n", "util-5", "stock-demo"}
    # Magento's lock is a counter in the hash of a session.
    assert listed == {row["id"] for row in ROWS if row["group"] != "not a lock"} - {"magento"}
