"""The parts of the suite. The client is redis-py with its default settings."""

import os
import random
import re
import signal
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import redis
import sidecars
from containers import Container, output
from lib.waiting import wait_until
from orchestrators import SECRETS, Compose, Kubernetes, http_status, read_compose_file, write_secrets
from redis.sentinel import Sentinel

PASSWORD = SECRETS["password"]
LEASE_MS = 3_600_000
MISSED_WRITES = 600


def connect(nodes):
    """A client of a service: each new connection goes to one of the ready nodes."""
    class ServiceConnection(redis.Connection):
        def _connect(self):
            self.host, self.port = random.choice(nodes.endpoints())
            return super()._connect()

    client = redis.Redis(password=PASSWORD)
    client.connection_pool.connection_class = ServiceConnection
    return client


class HeldLocks:
    """A lock of LOCK and one of redis-py, which must outlast all events."""

    def __init__(self, nodes):
        self.nodes = nodes
        client = connect(nodes)
        self.token = client.execute_command("LOCK", "held", "holder", "PX", LEASE_MS)
        assert self.token and client.lock("held-too", timeout=LEASE_MS / 1000).acquire(blocking=False)

    def check(self):
        assert self.nodes.endpoints(), "no node is ready"
        for host, port in self.nodes.endpoints():
            client = redis.Redis(host, port, password=PASSWORD)
            assert client.execute_command("LOCK", "held", "other", "PX", 1000) is None
            assert not client.lock("held-too").acquire(blocking=False)
            assert client.execute_command("LOCK", "held", "holder", "PX", LEASE_MS) == self.token


@contextmanager
def working(nodes):
    """Meanwhile two clients take and release locks. They must get no error, and rising tokens."""
    must_end, errors, counts = threading.Event(), [], []

    def work(key):
        client, tokens = connect(nodes), [0]
        try:
            while not must_end.wait(0.02):
                tokens.append(client.execute_command("LOCK", key, "worker", "PX", LEASE_MS))
                assert tokens[-1] > tokens[-2], tokens[-2:]
                client.execute_command("UNLOCK", key, "worker")
        except Exception as error:  # noqa: BLE001 (the main thread reports it)
            errors.append(repr(error))
        counts.append(len(tokens) - 1)

    threads = [threading.Thread(target=work, args=(f"job:{number}",)) for number in (1, 2)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        must_end.set()
        for thread in threads:
            thread.join()
    assert not errors and all(counts), (errors, counts)
    print(f"  {sum(counts)} locks taken meanwhile", flush=True)


@contextmanager
def step(client, machine, title):
    """One test, which prints the logs if it fails."""
    with client.check(title):
        try:
            yield
        except Exception:
            for container in machine.containers[-4:]:
                print(f"{title}: {container.address}:", *container.log().splitlines()[-15:], sep="\n  ")
            raise


def check_protection(container):
    status = Path(f"/proc/{container.pid}/status").read_text()
    assert re.search(r"^Uid:\t[1-9]", status, re.MULTILINE) and re.search(r"^NSpid:.*\t1$", status, re.MULTILINE)
    assert "Read-only file system" in container.execute(["touch", "/file"]).stderr
    with socket.create_connection((container.address, 6379), 10) as connection:
        connection.sendall(b"GET a\r\n")
        assert connection.recv(100).startswith(b"-NOAUTH")
    shown = container.log() + Path(f"/proc/{container.pid}/cmdline").read_text()
    assert not any(secret in shown for secret in SECRETS.values()) and "is ignored" not in shown, shown


def validators(client, image, programs):
    with client.check("hadolint accepts the Dockerfile"):
        output(programs["hadolint"], image.path)
    with client.check("the context of the build has all sources, and Cargo.lock is current"):
        context = image.copy_context(client.folder("context"))
        assert (context / ".cargo/config.toml").exists() and not (context / "docs/deploy").exists()
        output("cargo", "tree", "--locked", "--depth", "0", cwd=context)
        for source in (context / "src").rglob("*.rs"):
            for name in re.findall(r'include_(?:str|bytes)!\("(.*?)"\)', source.read_text().split("#[cfg(test)]")[0]):
                assert (source.parent / name).exists(), f"{source} includes {name}"
    with client.check("Compose accepts its file, and finds the Dockerfile"):
        folder = client.folder("validated")
        project = read_compose_file(programs["docker-compose"], image.path.with_name("compose.yaml"), folder)
        for service in project["services"].values():
            assert service["build"] == {"context": str(folder), "dockerfile": str(image.path.relative_to(image.top))}
    for name, version in [("kubernetes", "1.27"), ("kubernetes", "1.37"), ("kubernetes-application", "1.29"),
                          ("kubernetes-application", "1.37")]:
        with client.check(f"{name}.yaml matches the schemas of Kubernetes {version}"):
            path = image.path.with_name(f"{name}.yaml")
            report = output(programs["kubernetes-validate"], "--strict", "-k", version, path)
            assert report.count(" passed for ") == path.read_text().count("\nkind: "), report


def image(client, machine, _):
    image = machine.image
    data, secrets = image.fill_volume(machine.new_folder()), write_secrets(machine.new_folder(), 0o644)
    mounts = [(data, image.volume, False), (secrets, "/run/secrets", True)]
    variables = {"HOLDFAST_REQUIREPASS_FILE": "/run/secrets/password"}

    def start(more):
        container = Container(machine, variables | more, mounts)
        wait_until("the container is healthy", lambda: container.execute(image.health_check).returncode == 0)
        return container

    with step(client, machine, "image: a single server keeps its locks in the volume"):
        for owner, gets_lock in (("a", True), ("b", False)):
            container = start({})
            check_protection(container)
            locks = redis.Redis(container.address, password=PASSWORD)
            assert bool(locks.execute_command("LOCK", "held", owner, "PX", LEASE_MS)) == gets_lock
            container.stop(10)
    with step(client, machine, "image: with TLS, only the health checks need no certificate"):
        output(image.top / "redis-tests/tls/certificates", secrets)
        (secrets / "key-password").write_text("secret\n")
        output("chmod", "-R", "a+r", secrets)
        files = {"CERT_FILE": "server.crt", "KEY_FILE": "sealed.key", "KEY_FILE_PASS_FILE": "key-password",
                 "CA_CERT_FILE": "ca.crt"}
        container = start({"HOLDFAST_PORT": 0, "HOLDFAST_TLS_PORT": 6379,
                           **{f"HOLDFAST_TLS_{name}": f"/run/secrets/{file}" for name, file in files.items()}})
        for path, status in {"/healthz": 200, "/readyz": 200, "/metrics": 403, "/locks": 403}.items():
            assert http_status(container.address, 9121, path, 10, "HTTPS") == status, path


def compose(client, machine, programs):
    path = machine.image.path.with_name("compose.yaml")
    nodes = Compose(machine, read_compose_file(programs["docker-compose"], path, machine.new_folder()))

    def start_all():
        for action in (nodes.start, nodes.wait_until_ready):
            for name in nodes.names:
                action(name)

    with step(client, machine, "compose: first start"):
        start_all()
        for container in nodes.containers.values():
            check_protection(container)
        held = HeldLocks(nodes)
    with step(client, machine, "compose: each container is replaced while clients work"):
        with working(nodes), sidecars.counting(*sidecars.in_compose(machine, programs["docker-compose"])):
            for name in nodes.names:
                nodes.stop(name)
                nodes.start(name)
                nodes.wait_until_ready(name)
        held.check()
    with step(client, machine, "compose: down and up, with the addresses of each other"):
        for name in nodes.names:
            nodes.stop(name)
        nodes.names.append(nodes.names.pop(0))
        start_all()
        held.check()


def sentinel(nodes, name):
    return redis.Redis(nodes.containers[name].address, nodes.port("sentinel"), password=PASSWORD, protocol=2)


def check_members(nodes):
    """Each node knows three members by their names, and Sentinel leads to the leader."""
    hosts = [nodes.host(name) for name in nodes.names]
    for name in nodes.names:
        members = sentinel(nodes, name).execute_command("CLUSTER", "NODES").decode().splitlines()
        assert sorted(line.split()[1].partition(":")[0] for line in members) == hosts, members
    addresses = [(host, nodes.port("sentinel")) for host in hosts]
    leader = Sentinel(addresses, sentinel_kwargs={"password": PASSWORD}).master_for("mymaster", password=PASSWORD)
    assert leader.role()[0] == b"master"


def leader_of(nodes):
    return next(name for name in nodes.names
                if redis.Redis(nodes.containers[name].address, password=PASSWORD).role()[0] == b"master")


def replace(nodes, names, dns_lag_s):
    """Starts pods with new addresses, and waits until all pods are ready."""
    for name in names:
        nodes.start(name)
    time.sleep(dns_lag_s)
    nodes.update_dns()
    for name in nodes.names:
        nodes.wait_until_ready(name)


def first_start(client, machine, nodes):
    with step(client, machine, "kubernetes: the disruption budget keeps a majority"):
        budget = nodes.objects["PodDisruptionBudget", "holdfast"]["spec"]
        assert nodes.selects_pods(budget["selector"]["matchLabels"])
        assert len(nodes.names) - budget["maxUnavailable"] > len(nodes.names) / 2
    with step(client, machine, "kubernetes: a pod that cannot read its password ends"):
        os.chown(nodes.secrets / "password", 0, 0)
        container = nodes.start(nodes.names[0])
        status = container.process.wait(30)
        os.chown(nodes.secrets / "password", 0, nodes.group)
        assert status == 1 and "Permission denied" in container.log()
    with step(client, machine, "kubernetes: first start, with late DNS"):
        for name in nodes.names:
            nodes.start(name)
            if nodes.set.get("podManagementPolicy") != "Parallel":
                nodes.update_dns()
                nodes.wait_until_ready(name)
        for name in nodes.names:
            nodes.check_alive_but_unready(name)
        replace(nodes, [], 0)
        for container in nodes.containers.values():
            check_protection(container)
        check_members(nodes)


def replace_volume(nodes, name):
    """Runs the command of the manual in another pod."""
    nodes.crash(name)
    del nodes.volumes[name]
    container = nodes.start(name)
    nodes.update_dns()
    nodes.check_alive_but_unready(name)
    wait_until("the pod logs the command", lambda: f"CLUSTER MEET {nodes.host(name)} 6379" in container.log())
    manual = (nodes.machine.image.top / "docs/operating/deploy.md").read_text()
    pod, script = re.search(r"kubectl exec (\S+) -- sh -c '(.*?)'", manual, re.DOTALL).groups()
    done = nodes.containers[pod].execute(["sh", "-c", script])
    assert done.returncode == 0, done
    nodes.wait_until_ready(name)
    wait_until("it votes", lambda: b"learner" not in sentinel(nodes, pod).execute_command("CLUSTER", "NODES"))


def return_after_many_writes(nodes):
    leader = leader_of(nodes)
    absent = next(name for name in nodes.names if name != leader)
    nodes.crash(absent)
    client = connect(nodes)
    for _ in range(MISSED_WRITES):
        client.set("large", os.urandom(100_000))
    nodes.start(absent)
    nodes.update_dns()
    nodes.wait_until_ready(absent)
    # The leader must learn what the pod had when it became ready, and nothing later.
    os.kill(nodes.containers[absent].pid, signal.SIGSTOP)
    try:
        wait_until("the leader knows that no pod lags", lambda: max(lags(nodes, leader)) < MISSED_WRITES / 4, 10)
    finally:
        os.kill(nodes.containers[absent].pid, signal.SIGCONT)


def lags(nodes, leader):
    info = redis.Redis(nodes.containers[leader].address, password=PASSWORD).info("replication")
    return [value["lag"] for value in info.values() if isinstance(value, dict)]


def update_while_a_pod_is_down(nodes, held):
    """The controller begins with the last pod, and does not look at the others."""
    first, middle, last = nodes.names
    nodes.crash(first)
    for name in (middle, last):
        nodes.wait_until_ready(name)
    with ThreadPoolExecutor() as kubelet:
        stopped = kubelet.submit(nodes.stop, last)
        # Longer than the stop of a pod that does not wait.
        time.sleep(12)
        assert not stopped.done(), f"{last} has stopped"
        held.check()
        nodes.start(first)
        nodes.update_dns()
        stopped.result()
    held.check()
    replace(nodes, [last], 0)


def kubernetes(client, machine, _):
    nodes = Kubernetes(machine, machine.image.path.with_name("kubernetes.yaml"))
    first_start(client, machine, nodes)
    with step(client, machine, "kubernetes: rolling update while clients work"):
        held = HeldLocks(nodes)
        with working(nodes), sidecars.counting(*sidecars.in_kubernetes(machine)):
            for name in reversed(nodes.names):
                nodes.stop(name)
                replace(nodes, [name], 2)
        held.check()
        check_members(nodes)
    with step(client, machine, "kubernetes: a pod is ready only when it has caught up"):
        return_after_many_writes(nodes)
    with step(client, machine, "kubernetes: an update keeps the majority while another pod is down"):
        update_while_a_pod_is_down(nodes, held)
    with step(client, machine, "kubernetes: the leader crashes, and returns with a new address"):
        leader = leader_of(nodes)
        nodes.crash(leader)
        replace(nodes, [leader], 5)
        held.check()
        check_members(nodes)
    for survivor in ("leader", "follower"):
        with step(client, machine, f"kubernetes: a {survivor} without a majority is alive, but not ready"):
            leader = leader_of(nodes)
            kept = next(name for name in nodes.names if (name == leader) == (survivor == "leader"))
            lost = [name for name in nodes.names if name != kept]
            for name in lost:
                nodes.crash(name)
            nodes.check_alive_but_unready(kept)
            replace(nodes, lost, 2)
            held.check()
    with step(client, machine, "kubernetes: all pods return with new addresses"):
        for name in nodes.names:
            nodes.crash(name)
        replace(nodes, nodes.names, 2)
        held.check()
        check_members(nodes)
    with step(client, machine, "kubernetes: a pod that has lost its volume is replaced"):
        replace_volume(nodes, nodes.names[-1])
        held.check()
        check_members(nodes)
