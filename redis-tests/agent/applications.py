"""Client libraries with their default settings and one address, while the leader is killed and frozen."""

import itertools
import os
import statistics
import subprocess
from pathlib import Path

import faults
from lib import CLIENTS, ROOT
from lib.cycles import Cycles
from lib.processes import dialogue

PROGRAMS = Path(__file__).resolve().parent / "programs"


def redisson(client, count, versions):
    for version in versions:
        pauses = {}
        with (client.check(f"Redisson {version} through {count} faults"), faults.cluster_with_agent() as (nodes, agent),
              Cycles(version, [agent.port]) as cycles):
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


def holders(client):
    """Programs that answer each line with 1 or 0: `hold` takes a lock, `check` reads it, `release` releases it."""
    subprocess.run([ROOT / ".ci" / "install", "php:php-cli"], check=True)
    status, out = client.go(PROGRAMS / "go-redis", "build", "-o", client.home / "holder", ".")
    assert status == 0, out[-1500:]
    predis = client.folder("predis")
    client.fetch(["sh", "-c", "apt-get download php-predis && dpkg -x *.deb ."], cwd=predis)
    java = ["java", "-Xmx128m", "-cp", f"{client.maven(CLIENTS / 'programs' / 'java')}/lib/*", PROGRAMS / "Holder.java"]
    return {"redis-py": [client.venv("redis==8.2.1"), PROGRAMS / "holder.py"], "go-redis": [client.home / "holder"],
            "ioredis": ["node", PROGRAMS / "holder.js"], "Lettuce": java, "Jedis": java,
            "Predis": ["php", "-d", f"include_path={predis}/usr/share/php", PROGRAMS / "holder.php"]}


def libraries(client):
    environment = {**os.environ, "NODE_PATH": str(client.npm(ioredis="6.2.0") / "node_modules")}
    for name, command in holders(client).items():
        with (client.check(f"{name} holds and releases a lock"), faults.cluster_with_agent() as (nodes, agent),
              dialogue([*command, agent.port, name], env=environment) as tell):
            for fault in (faults.kill, faults.freeze):
                for step, is_held in [("hold", 1), ("release", 0)]:
                    nodes.wait_for_followers()
                    assert tell("check") == str(1 - is_held)
                    with fault(nodes, nodes.leader()):
                        assert tell(step) == "1", f"{step} after a {fault.__name__}"
                    assert agent.ask("EXISTS", "lock") == is_held
            assert not agent.closed(), agent.closed()
