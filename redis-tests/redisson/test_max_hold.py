"""`lock-max-hold` ends the locks that Redisson renews for a hung job, and no other lock of that JVM."""

import subprocess
from pathlib import Path

import pytest
from lib.jvm import OLD_REDISSON, OPTIONS, REDISSON, redisson_class_path
from lib.resp import fields
from lib.server import Server

SOURCE = Path(__file__).with_name("HungJobs.java")
KINDS = ("plain", "fair", "spin", "fenced", "write")


@pytest.mark.parametrize("version", [REDISSON, "3.45.1", OLD_REDISSON])
def test_hung_job_loses_its_locks_and_the_others_are_still_renewed(version):
    with Server("--appendonly", "yes", "--lock-max-hold", "job:* 3s") as server:
        command = ["java", *OPTIONS, "-cp", redisson_class_path(version), SOURCE, server.address]
        lines = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines()

        assert lines == [*(f"{kind} refused true" for kind in KINDS), "slow false",
                         *(f"{kind} true" for kind in KINDS), "leader true"]
        holds = [fields(hold) for hold in server.ask("LOCKS", "HISTORY")]
        ended = [hold["key"].decode() for hold in holds if hold["end"] == b"max-hold"]
        assert sorted(ended) == sorted(f"job:{kind}" for kind in KINDS)
        assert server.log_file.read_text().count("was ended by lock-max-hold") == len(KINDS)
