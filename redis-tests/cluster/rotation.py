"""Changes the version, the secret and the use of TLS node by node, while clients write through all nodes."""

import contextlib
import itertools
import shutil
import subprocess
import threading
import time
from pathlib import Path

from lib.nodes import Cluster
from lib.waiting import wait_until

HOLD_BACK = ["--cluster-feature-level-max", "0"]
NEW_SETTING = ("CONFIG", "SET", "lock-shared-tokens", "yes")


def error_of(connection, *request):
    try:
        connection.ask(*request)
    except RuntimeError as error:
        return str(error)
    raise AssertionError(f"{request} is not refused")


class Load:
    """One client on each node takes new locks, and tries to take one that is held. Use it with `with`: at the end each
    acknowledged lock must still have its token."""

    def __init__(self, cluster):
        self.cluster, self.ends = cluster, threading.Event()
        self.locks = {node: [] for node in cluster.nodes}
        self.second_holders = []
        self.threads = [threading.Thread(target=self.run, args=(node,)) for node in cluster.nodes]

    def __enter__(self):
        self.cluster.wait_for_followers()
        assert self.cluster.leader().connect(20).ask("LOCK", "held", "first", "PX", 3_600_000)
        for thread in self.threads:
            thread.start()
        return self

    def run(self, node):
        keys = (f"lock:{node.port}:{number}" for number in itertools.count())
        while not self.ends.wait(0.01):
            with contextlib.suppress(OSError, RuntimeError), contextlib.closing(node.connect()) as connection:
                while not self.ends.wait(0.005):
                    key = next(keys)
                    token = connection.ask("LOCK", key, "owner", "PX", 3_600_000)
                    self.locks[node].append((key, token, time.monotonic()))
                    if connection.ask("LOCK", "held", "second", "PX", 1000):
                        self.second_holders.append(node.address)

    def wait_for_progress(self):
        before = {node: len(locks) for node, locks in self.locks.items()}
        wait_until("all nodes serve", lambda: all(len(self.locks[node]) > before[node] + 20 for node in before))

    def restart(self, nodes, options, binary=None):
        """Restarts one node after the other. After each one, all three must serve clients."""
        for node in nodes:
            restart(self.cluster, node, options, binary)
            self.cluster.wait_for_followers()
            self.wait_for_progress()

    def __exit__(self, error, *_):
        self.ends.set()
        for thread in self.threads:
            thread.join()
        if error:
            return
        assert not self.second_holders, self.second_holders
        connection = self.cluster.leader().connect(20)
        for locks in self.locks.values():
            assert all(a[1] < b[1] for a, b in itertools.pairwise(locks)), "a token does not rise"
            for key, token, _ in locks:
                assert connection.ask("LOCK", key, "owner", "PX", 3_600_000, "XX") == token, f"{key} is lost"
        times = sorted(at for locks in self.locks.values() for *_, at in locks)
        pause = max(b - a for a, b in itertools.pairwise(times))
        print(f"  all {len(times)} locks are kept; longest pause {pause:.2f} s", flush=True)


def restart(cluster, node, options, binary=None):
    node.terminate()
    node.options, node.binary = options, binary or node.binary
    node.start(cluster.nodes)


def has_level(cluster, level):
    field = b"cluster_feature_level:%d\r" % level
    return all(field in node.connect_to_sentinel().ask("CLUSTER", "INFO") for node in cluster.nodes)


def wait_for_refusal(node, reason):
    wait_until(f"the error says '{reason}'", lambda: reason in error_of(node.connect(), *NEW_SETTING))


def upgrade(old, new):
    """From the program `old`, which has level 0, to `new`, back, and to `new` for good."""
    with Cluster(binaries=[old] * 3) as cluster:
        first, second, last = cluster.nodes
        with Load(cluster) as load:
            load.restart([first, second], HOLD_BACK, new)
            cluster.lead(first)
            wait_for_refusal(first, f"{last.address}@{last.port + 10_000} runs an older version")
            load.restart([last], HOLD_BACK, new)
            wait_for_refusal(first, "cluster-feature-level-max")
            # The old version must also read the snapshots of the new one, and a nodes.conf that it has written.
            cluster.lead(first).ask("BGREWRITEAOF")
            wait_until("the log is compacted", lambda: any(Path(first.directory).glob("*/*.snapshot")))
            start_empty(cluster, last, HOLD_BACK, new)
            wait_until("the node is added", lambda: meet(first, last))
            wait_until("it votes", lambda: b"learner" not in first.connect_to_sentinel().ask("CLUSTER", "NODES"))
            load.wait_for_progress()
            assert has_level(cluster, 0)
            load.restart(cluster.nodes, [], old)
            load.restart(cluster.nodes, [], new)
            wait_until("the level rises", lambda: has_level(cluster, 3))
            first.connect().ask(*NEW_SETTING)
            refuse_old_node(cluster, old, new)
            load.wait_for_progress()


def start_empty(cluster, node, options, binary):
    node.terminate()
    shutil.rmtree(node.directory)
    Path(node.directory).mkdir()
    restart(cluster, node, options, binary)


def meet(member, node):
    return member.connect_to_sentinel().ask("CLUSTER", "MEET", node.host, node.port)


def refuse_old_node(cluster, old, new):
    """After the level has risen, the old version neither starts with the files of a member nor joins without them."""
    first, _, last = cluster.nodes
    restart(cluster, last, [], old)
    assert last.process.wait(20) != 0
    assert "REQUIRE-FEATURE-LEVEL" in Path(last.directory, "log").read_text()
    restart(cluster, last, [], new)
    cluster.wait_for_followers()
    start_empty(cluster, last, [], old)
    wait_until("the old node logs why it waits", lambda: "version 3 of the cluster protocol" in last.log())
    error = error_of(first.connect_to_sentinel(), "CLUSTER", "MEET", last.host, last.port)
    assert "supports only feature level 0" in error, error
    restart(cluster, last, [], new)
    wait_until("the node is added", lambda: meet(first, last))


def secret_rounds(old, new):
    return [["--masterauth", old, "--masterauth-alternate", new],
            ["--masterauth", new, "--masterauth-alternate", old or "nopass"],
            ["--masterauth", new]]


def tls_rounds(folder):
    script = Path(__file__).resolve().parent.parent / "tls" / "certificates"
    subprocess.run([script, folder], check=True, capture_output=True)
    # A node is both a server and a client.
    Path(folder, "node.ext").write_text("extendedKeyUsage=serverAuth,clientAuth\n")
    sign = "openssl x509 -req -in server.csr -CA ca.crt -CAkey ca.key -CAcreateserial -extfile node.ext -out node.crt"
    subprocess.run(sign.split(), cwd=folder, check=True, capture_output=True)
    files = ["--tls-cert-file", f"{folder}/node.crt", "--tls-key-file", f"{folder}/server.key",
             "--tls-ca-cert-file", f"{folder}/ca.crt"]
    optional, uses = ["--tls-cluster-optional", "yes"], ["--tls-cluster", "yes"]
    return [files + optional, files + optional + uses, files + uses]


def refuse_options(load, options, reason):
    """A node with these options gets no access. Then it continues with those that it had."""
    node = load.cluster.nodes[0]
    valid = node.options
    node.terminate()
    Path(node.directory, "log").unlink()
    restart(load.cluster, node, options)
    wait_until(f"the node logs '{reason}'", lambda: reason in node.log())
    assert error_of(node.connect(20), "EXISTS", "held").startswith("READONLY")
    load.restart([node], valid)


def rotation():
    """From no secret to one and to another, then to TLS and back."""
    with Cluster() as cluster, Load(cluster) as load:
        for old, new in ("", "first"), ("first", "second"):
            for options in secret_rounds(old, new):
                load.restart(cluster.nodes, options)
            refuse_options(load, ["--masterauth", old], "another `masterauth`")
        secret, rounds = ["--masterauth", "second"], tls_rounds(cluster.folder)
        for options in rounds:
            load.restart(cluster.nodes, secret + options)
        refuse_options(load, secret, "Cannot reach node")
        for options in rounds[1], rounds[0], []:
            load.restart(cluster.nodes, secret + options)
