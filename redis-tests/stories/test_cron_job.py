"""Three hosts have the same cron job, and start it with `holdfast lock -n`. It must never run twice at the same time:
not when the leader of the three nodes is killed, and not when `holdfast lock` itself is killed or stopped.

The hosts are threads on this machine. So the job can find an overlap by itself, with flock(1) on a file.
"""

import os
import signal
import subprocess
import tempfile
import threading
import time
from pathlib import Path

import pytest
from lib import BINARY
from lib.nodes import Cluster
from lib.processes import Worker
from lib.waiting import LIMIT_S, wait_until
from stories.story import connect

TTL_S = 6
BUSY, LOST = 75, 76
# The job ignores SIGTERM. It works until the story lets it end, or its directory is gone.
JOB = """
trap '' TERM
exec 9>running
flock -n 9 || echo "$HOLDFAST_TOKEN" >>overlaps
echo "$HOLDFAST_TOKEN $HOLDFAST_OWNER" >>starts
while [ -e starts ] && [ ! -e "end-$HOLDFAST_TOKEN" ]; do sleep 0.05; done
"""


class Hosts:
    """Each host starts the job twice a second, unless its last one still runs. Use it with `with`."""

    def __init__(self, nodes):
        self.directory = tempfile.TemporaryDirectory()
        self.folder = Path(self.directory.name)
        self.urls = [f"redis://{node.address}" for node in nodes]
        self.wrappers, self.over = {}, threading.Event()
        self.threads = [threading.Thread(target=self.cron, args=(number,)) for number in range(3)]
        for name in ("starts", "overlaps"):
            (self.folder / name).touch()

    def __enter__(self):
        return self

    def start(self):
        for thread in self.threads:
            thread.start()

    def cron(self, number):
        urls = ",".join(self.urls[number:] + self.urls[:number])
        command = [str(BINARY), "lock", "-n", "--url", urls, "--ttl", str(TTL_S), "--kill-after", "0.3",
                   "--owner-prefix", f"host-{number}", "backup", "--", "sh", "-c", JOB]
        wrapper = None
        while not self.over.wait(0.5):
            if wrapper is None or wrapper.poll() is not None:
                wrapper = subprocess.Popen(command, cwd=self.folder)
                self.wrappers[wrapper.pid] = wrapper

    def lines(self, name):
        return (self.folder / name).read_text().splitlines()

    def run(self, number):
        """Waits for the start of this run of the job. Returns its token and its `holdfast lock`."""
        wait_until(f"run {number} of the job", lambda: len(self.lines("starts")) >= number)
        token, owner = self.lines("starts")[number - 1].split()
        return int(token), self.wrappers[int(owner.split(":")[1])]

    def __exit__(self, *_):
        self.over.set()
        for thread in filter(threading.Thread.is_alive, self.threads):
            thread.join()
        for wrapper in self.wrappers.values():
            wrapper.kill()
            wrapper.wait()
        (self.folder / "starts").unlink()
        self.directory.cleanup()


def kill_leader(cluster):
    """Kills the leader, and starts it again when another node leads."""
    leader = cluster.leader()
    leader.kill()
    cluster.leader()
    leader.start(cluster.nodes)


def with_guard(story, cluster, hosts):
    hosts.start()
    token, wrapper = hosts.run(1)
    kill_leader(cluster)
    time.sleep(TTL_S)
    runs = len(hosts.lines("starts"))
    (hosts.folder / f"end-{token}").touch()
    code = wrapper.wait(LIMIT_S)
    story.check("the job keeps its lock through a crash of the leader", (runs, code) == (1, 0), f"exit code {code}")

    hosts.run(2)[1].kill()
    cluster.wait_for_followers()
    kill_leader(cluster)

    _, wrapper = hosts.run(3)
    wrapper.send_signal(signal.SIGSTOP)
    hosts.run(4)
    wrapper.send_signal(signal.SIGCONT)
    code = wrapper.wait(LIMIT_S)
    story.check("a stopped wrapper reports that it has lost the lock", code == LOST, f"exit code {code}")

    overlaps, tokens = hosts.lines("overlaps"), [hosts.run(number)[0] for number in (1, 2, 3, 4)]
    story.check("no run overlaps that of a killed or stopped wrapper", not overlaps, f"{len(overlaps)} overlaps")
    story.check("each run has a greater token", tokens == sorted(set(tokens)), tokens)
    refused = sum(wrapper.returncode == BUSY for wrapper in list(hosts.wrappers.values()))
    story.check("the other hosts skip the job meanwhile", refused > 0, f"{refused} times")


def wrapper_without_guard(port, folder):
    """Takes the lock, starts the job, and renews the lease while the job runs."""
    client = connect(port)
    token = client.execute_command("LOCK", "backup", "script", "PX", 1000, "BLOCK", 0)
    variables = {**os.environ, "HOLDFAST_TOKEN": str(token), "HOLDFAST_OWNER": "script"}
    job = subprocess.Popen(["sh", "-c", JOB], cwd=folder, env=variables)
    while job.poll() is None:
        client.execute_command("LOCK", "backup", "script", "PX", 1000, "XX")
        time.sleep(0.3)


def without_guard(story, cluster, hosts):
    wrapper = Worker(wrapper_without_guard, cluster.leader().port, hosts.folder)
    wait_until("the job starts", lambda: hosts.lines("starts"))
    wrapper.process.kill()
    hosts.start()
    hosts.run(2)
    overlaps = hosts.lines("overlaps")
    story.check("without the guard, the job of a killed wrapper overlaps the next", overlaps, f"{len(overlaps)} times")


@pytest.mark.gate
def test_cron_job(story):
    for part in (with_guard, without_guard):
        with Cluster() as cluster, Hosts(cluster.nodes) as hosts:
            part(story, cluster, hosts)
