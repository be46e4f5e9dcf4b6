"""Backup scripts for Redis run on a replica: they send BGSAVE, wait, and copy the local file."""

import time

import pytest
from lib import releases
from lib.agent import error_of
from lib.nodes import Cluster
from lib.waiting import wait_until

pytestmark = pytest.mark.gate


def has_saved(node, key):
    file = node.directory / "dump.rdb"
    return file.exists() and key.encode() in file.read_bytes()


def test_follower_saves_its_own_file():
    with Cluster(options=("--rdbcompression", "no", "--rdb-key-save-delay", 500_000)) as cluster:
        cluster.wait_for_level(releases.LEVEL)
        cluster.wait_for_followers()
        follower, other = cluster.followers()
        with follower.connect(60) as script:
            before = script.ask("LASTSAVE")
            wait_until("a second has passed", lambda: time.time() > before + 1)
            script.ask("SET", "monday", 1)
            started, again, info = script.ask_all([["BGSAVE"], ["BGSAVE", "SCHEDULE"], ["INFO", "persistence"]])
            assert (started, str(again)) == (b"Background saving started", "ERR Background save already in progress")
            assert b"rdb_bgsave_in_progress:1" in info

            wait_until("LASTSAVE changes", lambda: script.ask("LASTSAVE") != before)
            assert has_saved(follower, "monday")
            wait_until("INFO shows the end", lambda: b"rdb_bgsave_in_progress:0" in script.ask("INFO", "persistence"))
            assert b"rdb_last_save_time:%d\r" % script.ask("LASTSAVE") in script.ask("INFO", "persistence")

            assert script.ask_all([["SET", "tuesday", 1], ["SAVE"]]) == [b"OK", b"OK"]
            assert has_saved(follower, "tuesday")
        assert not has_saved(other, "monday") and not has_saved(cluster.leader(), "monday")

        # No file can replace a directory.
        (other.directory / "dump.rdb").mkdir()
        before = other.ask("LASTSAVE")
        assert error_of(other.ask, "SAVE") == "ERR"
        assert b"rdb_last_bgsave_status:err" in other.ask("INFO", "persistence") and other.ask("LASTSAVE") == before


@pytest.mark.parametrize(("saver", "successor"), [("follower", "other"), ("follower", "follower"), ("leader", "other")])
def test_save_runs_until_its_file_is_there_although_the_leader_changes(saver, successor):
    with Cluster(options=("--rdbcompression", "no", "--rdb-key-save-delay", 3_000_000)) as cluster:
        cluster.wait_for_level(releases.LEVEL)
        cluster.wait_for_followers()
        nodes = dict(zip(("leader", "follower", "other"), (cluster.leader(), *cluster.followers()), strict=True))
        node = nodes[saver]
        with node.connect(60) as script:
            script.ask("SET", "monday", 1)
            script.ask("BGSAVE")
            cluster.lead(nodes[successor])

            wait_until("INFO shows the end", lambda: b"rdb_bgsave_in_progress:0" in script.ask("INFO", "persistence"))
            assert has_saved(node, "monday")
            info = script.ask("INFO", "persistence")
            assert b"rdb_last_bgsave_status:ok" in info and b"rdb_last_save_time:%d\r" % script.ask("LASTSAVE") in info
