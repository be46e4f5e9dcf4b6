"""Client libraries with their default settings and one address, while the leader is killed and frozen,
and while the agent restarts."""

import itertools
import os
import statistics
import subprocess
import tempfile
from pathlib import Path

import pytest
from agent import faults
from lib import IS_SHORT, THIRD_PARTY
from lib.agent import PATIENT, ActivatedAgent
from lib.cycles import Cycles
from lib.jvm import REDISSON
from lib.processes import dialogue, running
from lib.waiting import LIMIT_S, wait_until

PROGRAMS = Path(__file__).resolve().parent / "programs"


@pytest.mark.parametrize("version", ["3.20.0", pytest.param(REDISSON, marks=pytest.mark.gate)])
def test_redisson_through_faults(version):
    count, pauses = 2 if IS_SHORT else 40, {}
    with faults.cluster_with_agent() as (nodes, agent), Cycles(version, [agent.port]) as cycles:
        for fault in itertools.islice(itertools.cycle([faults.kill, faults.freeze]), count):
            nodes.wait_for_followers()
            cycles.start()
            with fault(nodes, nodes.leader()):
                pauses.setdefault(fault.__name__, []).append(cycles.wait_for_progress())
            nodes.wait_for_followers()
            cycles.stop_and_check(agent)
        assert not agent.closed(), agent.closed()
        for name, times in pauses.items():
            print(f"  Redisson {version}, {name}: a median pause of {statistics.median(times):.0f} ms", flush=True)


@pytest.mark.parametrize("version", ["3.20.0", REDISSON])
def test_redisson_through_restarts_of_the_agent(version):
    with faults.cluster_with_agent(make_agent=ActivatedAgent) as (_, agent), Cycles(version, [agent.port]) as cycles:
        for _ in range(20):
            cycles.start()
            agent.terminate()
            agent.start()
            cycles.wait_for_progress()
            cycles.stop_and_check(agent)


@pytest.mark.parametrize(("fault", "options"), [(faults.failover, []), (faults.kill, ["--restore-subscriptions"])],
                         ids=["failover", "kill"])
def test_celery_runs_no_task_twice(client, fault, options):
    """Two tasks run during each fault."""
    python, count = client.venv("celery[redis]==5.7.*", name="celery"), 5
    with faults.cluster_with_agent(*PATIENT, *options) as (nodes, agent), tempfile.TemporaryDirectory() as folder:
        runs, variables = Path(folder, "runs"), {"URL": f"redis://{agent.address}", "PYTHONPATH": str(PROGRAMS)}
        variables["PYTHONWARNINGS"] = "ignore"
        where = {"cwd": folder, "env": {**os.environ, **variables}, "stdout": subprocess.DEVNULL}
        with (running([python, "-B", "-m", "celery", "-A", "tasks", "worker", "-c", 2], **where),
              running([python, PROGRAMS / "tasks.py", 2 * count], **where) as sender):
            for pair in range(count):
                wait_until("two tasks run", lambda pair=pair: len(runs.read_text().split()) >= 2 * pair + 2)
                with fault(nodes, nodes.leader()):
                    agent.ask("PING")
                nodes.wait_for_followers()
                Path(folder, f"end{pair}").touch()
            assert sender.wait(LIMIT_S) == 0
            assert sorted(map(int, runs.read_text().split())) == list(range(2 * count)), runs.read_text()
            assert not agent.closed(), agent.closed()


def holders(client):
    """Programs that answer each line with 1 or 0: `hold` takes a lock, `check` reads it, `release` releases it."""
    status, out = client.go(PROGRAMS / "go-redis", "build", "-o", client.home / "holder", ".")
    assert status == 0, out[-1500:]
    built = client.maven(THIRD_PARTY / "programs" / "java")
    java = ["java", "-Xmx128m", "-cp", f"{built}/lib/*", PROGRAMS / "Holder.java"]
    return {"redis-py": [client.venv("redis==8.2.1"), PROGRAMS / "holder.py"], "go-redis": [client.home / "holder"],
            "ioredis": ["node", PROGRAMS / "holder.js"], "Lettuce": java, "Jedis": java,
            "Predis": [*client.php_with_predis(), PROGRAMS / "holder.php"]}


@pytest.mark.parametrize("name", ["redis-py", "go-redis", "ioredis", "Lettuce", "Jedis", "Predis"])
def test_library_holds_and_releases_a_lock(client, name):
    environment = {**os.environ, "NODE_PATH": str(client.npm(ioredis="6.2.0") / "node_modules")}
    command = holders(client)[name]
    with faults.cluster_with_agent() as (nodes, agent), dialogue([*command, agent.port, name], env=environment) as tell:
        for fault in (faults.kill, faults.freeze):
            for step, is_held in [("hold", 1), ("release", 0)]:
                nodes.wait_for_followers()
                assert tell("check") == str(1 - is_held)
                with fault(nodes, nodes.leader()):
                    assert tell(step) == "1", f"{step} after a {fault.__name__}"
                assert agent.ask("EXISTS", "lock") == is_held
        assert not agent.closed(), agent.closed()
