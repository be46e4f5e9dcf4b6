"""Real libraries with their default settings move from a managed Redis to three nodes with agents, by rolling
deployments. They count in files, so an update is lost if two of them hold a lock."""

import contextlib
import os
import re
import subprocess
import sys

import pytest
from lib import IS_SHORT, evidence
from lib.agent import PATIENT, Agent
from lib.jvm import OPTIONS, redisson_class_path
from lib.processes import running
from lib.secure import PASSWORD
from lib.waiting import LIMIT_S, wait_until
from migrate.libraries import PROGRAMS
from migrate.moving import managed


class Application(contextlib.ExitStack):
    """Two instances of each counter. `acknowledged` has the updates and the jobs of those that have stopped."""

    def __init__(self, client, move, kinds):
        super().__init__()
        self.ca, self.folder, self.instances = move.holdfast.certificates.ca, client.folder("application"), {}
        self.acknowledged, self.logs = dict.fromkeys(kinds, 0), []
        for kind in kinds:
            (self.folder / kind).write_text("0")
        (self.folder / "done").touch()
        if "redisson" in kinds:
            store = self.folder / "trusted.p12"
            subprocess.run(["keytool", "-importcert", "-noprompt", "-file", self.ca, "-keystore", store, "-storepass",
                            PASSWORD], check=True, capture_output=True)
            subprocess.run(["javac", "-cp", redisson_class_path(), "-d", self.folder, PROGRAMS / "Counter.java"],
                           check=True, capture_output=True)
            self.java = ["java", *OPTIONS, f"-Djavax.net.ssl.trustStore={store}", "-cp",
                         f"{redisson_class_path()}:{self.folder}", f"-Djavax.net.ssl.trustStorePassword={PASSWORD}"]
        if "worker" in kinds:
            self.celery = client.venv("celery[redis]==5.7.*", name="celery")

    def start(self, kind, server):
        has_tls = not isinstance(server, Agent)
        scheme, query = ("rediss", f"?ssl_ca_certs={self.ca}&ssl_cert_reqs=required") if has_tls else ("redis", "")
        url = f"{scheme}://:{PASSWORD}@{server.address}{query}"
        if kind in ("redisson", "holder"):
            file = [self.folder / kind] * (kind == "redisson")
            command = [*self.java, "Counter", f"{scheme}://{server.address}", PASSWORD, *file]
        elif kind == "redis-py":
            command = [sys.executable, PROGRAMS / "counter.py", url, self.folder / kind]
        elif kind == "worker":
            command = [self.celery, "-m", "celery", "-A", "tasks", "worker", "-c", 1, "-n", f"w{len(self.logs)}", "-l",
                       "INFO"]
        else:
            command = [self.celery, "tasks.py"]

        self.logs.append(log := self.folder / f"{len(self.logs)}-{kind}.log")
        log.touch()
        evidence.keep_log(log.stem, log)
        process = self.enter_context(running(
            command, stdin=subprocess.PIPE, stdout=self.enter_context(log.open("w")), stderr=subprocess.STDOUT,
            cwd=PROGRAMS, env={**os.environ, "URL": url, "FOLDER": str(self.folder), "C_FORCE_ROOT": "1"}))
        wait_until(lambda: f"{kind} is ready: {log.read_text()}", lambda: "ready" in log.read_text(), 3 * LIMIT_S)
        return process, log

    def stop(self, kind, process, log):
        process.terminate() if kind == "worker" else process.stdin.close()
        assert process.wait(LIMIT_S) == 0, log.read_text()
        if kind not in ("worker", "holder"):
            self.acknowledged[kind] += int(log.read_text().split()[-1])

    def deploy(self, servers):
        """Replaces the instances one by one. The first of each kind gets the first server; None keeps an instance."""
        for number, server in enumerate(servers):
            for kind in self.acknowledged:
                if not server or number > 0 and kind in ("worker", "sender"):
                    continue
                old = self.instances.get((kind, number))
                self.instances[kind, number] = self.start(kind, server)
                if old:
                    self.stop(kind, *old)
            self.wait_for_updates()

    def stop_all(self, *kinds):
        for (kind, _), instance in self.instances.items():
            if kind in kinds:
                self.stop(kind, *instance)

    def count(self, kind):
        return int((self.folder / kind).read_text())

    def wait_for_updates(self):
        for kind in {"redisson", "redis-py"} & set(self.acknowledged):
            goal = self.count(kind) + 15
            wait_until(f"{kind} makes updates", lambda kind=kind, goal=goal: self.count(kind) >= goal)

    def jobs(self):
        return (self.folder / "done").read_text().split()


@contextlib.contextmanager
def agents(move):
    urls = [f"rediss://{node.address}" for node in move.holdfast.nodes]
    options = ("--cacert", move.holdfast.certificates.ca, *PATIENT)
    with Agent(urls, *options) as one, Agent(urls, *options) as other:
        yield one, other


@pytest.mark.gate
def test_rolling_deployments_lose_nothing(client):
    kinds = ["redis-py"] if IS_SHORT else ["redisson", "redis-py", "worker", "sender"]
    with managed() as move, agents(move) as final, Application(client, move, kinds) as application:
        application.deploy([move.redis, move.proxy])
        assert "uses Redis without the proxy" in move.switch("--watch", 30, code=1)
        application.deploy([move.proxy, None])
        holder = None if IS_SHORT else application.start("holder", move.proxy)

        # Redisson waits three seconds for a reply. On a busy machine, such a short pause may need several attempts.
        limit = [] if IS_SHORT else ["--max-pause", 2]
        wait_until("a switch succeeds", lambda: "Switched" in move.switch(*limit, code=None), 3 * LIMIT_S)
        application.wait_for_updates()
        move.redis.kill()
        application.deploy(final)
        if holder:
            assert final[0].connect().ask_all([("AUTH", PASSWORD), ("HLEN", "report")]) == [b"OK", 1]
            application.stop("holder", *holder)
        move.proxy.terminate()
        application.wait_for_updates()

        application.stop_all("redisson", "redis-py", "sender")
        sent = application.acknowledged.get("sender", 0)
        wait_until("all jobs have run", lambda: len(set(application.jobs())) == sent)
        application.stop_all("worker")
        print(application.acknowledged)
        assert len(application.jobs()) == sent
        for kind in {"redisson", "redis-py"} & set(kinds):
            assert application.count(kind) == application.acknowledged[kind]
        for log in application.logs:
            assert not re.search(r"ERROR|Error|Exception|Traceback|lost", log.read_text()), log.read_text()


def test_control_that_only_changes_the_address_loses_updates(client):
    kinds = ["redisson", "redis-py"]
    with managed() as move, agents(move) as final, Application(client, move, kinds) as application:
        application.deploy([move.redis, final[1]])
        application.deploy([final[0], None])
        application.stop_all(*kinds)
        print({kind: f"{application.count(kind)} of {application.acknowledged[kind]}" for kind in kinds})
        assert all(application.count(kind) < application.acknowledged[kind] for kind in kinds)
