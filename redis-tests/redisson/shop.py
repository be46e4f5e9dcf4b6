"""A shop on two JVMs, whose thread pools sell six products under plain, fair and read-write locks, and its faults."""

import contextlib
import os
import random
import re
import select
import signal
import subprocess
import time
from pathlib import Path

from cluster.clocks import build
from lib import BINARY, SEED, releases
from lib.agent import Agent
from lib.jvm import OPTIONS, REDISSON, redisson_class_path
from lib.nodes import Cluster
from lib.processes import running
from lib.server import Server
from lib.waiting import LIMIT_S, WaitedInVain, wait_until
from redisson import guide

SOURCE = Path(__file__).with_name("Shop.java")
PRODUCTS = [f"{kind}{number}" for kind in ("plain", "fair", "readwrite") for number in (0, 1)]
OUTAGE_S, PAUSE_S = 10, 40
# A lock that sells nothing for longer is stuck: a forgotten hold lasts for two of Redisson's leases, and for one
# more if the watchdog has renewed it.
BLOCKED_S_MAX = 120


class Instance(contextlib.ExitStack):
    """One JVM, which connects to `entrance`."""

    def __init__(self, name, entrance, settings, version, folder):
        super().__init__()
        self.name, self.entrance, classes = name, entrance, folder / "classes"
        class_path = redisson_class_path(version)
        if not classes.exists():
            source = folder / SOURCE.name
            # The address becomes the third argument.
            settings = settings.replace(f'{guide.ADDRESS}"', '" + arguments[2]')
            source.write_text(SOURCE.read_text().replace("// SETTINGS", settings))
            subprocess.run(["javac", *(f"-J{option}" for option in OPTIONS[:2]), "-nowarn", "-proc:none",
                            "-cp", class_path, "-d", classes, source], check=True)

        command = ["java", *OPTIONS, "-cp", f"{classes}:{class_path}", SOURCE.stem, folder, name, entrance.address]
        self.process = self.enter_context(running(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                                                  env={**os.environ, "REDIS_PASSWORD": guide.PASSWORD}))

    def tell(self, command):
        print(command, file=self.process.stdin, flush=True)
        assert select.select([self.process.stdout], [], [], 3 * LIMIT_S)[0], f"no answer to {command}"
        answer = self.process.stdout.readline().strip()
        assert answer, f"the JVM {self.name} has ended"
        return answer

    def take_errors(self):
        return list(iter(lambda: self.tell("next-error"), "none"))


class Shop(contextlib.ExitStack):
    """`with` starts one server or three nodes, an agent for each JVM if wanted, and the JVMs."""

    def __init__(self, folder, *, nodes, has_agents, has_recipe, version=REDISSON, binary=BINARY):
        super().__init__()
        self.folder, self.has_recipe, self.version, self.chance = folder, has_recipe, version, random.Random(SEED)
        self.nodes, self.has_agents, self.binary = nodes, has_agents, binary
        self.hung_disk, self.instances, self.releases = folder / "disk-hangs", [], 0

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            stack.push(self)
            for product in PRODUCTS:
                (self.folder / product).touch()
            self.start_servers(guide.server_options() if self.has_recipe else [])
            self.instances = [self.start_instance(name, self.start_entrance()) for name in "ab"]
            assert not self.stuck_products()
            stack.pop_all()
        return self

    def start_servers(self, options):
        if self.nodes == 1:
            self.server = Server("--appendonly", "yes", *options, binary=self.binary)
            self.server.environment = {"LD_PRELOAD": str(build(self.folder, "hung_disk")),
                                       "HUNG_DISK": str(self.hung_disk)}
            self.servers = [self.enter_context(self.server)]
        else:
            self.cluster = self.enter_context(Cluster(options=[*options, "--masterauth", "secret-of-the-nodes"]))
            self.cluster.wait_for_level(releases.LEVEL)
            self.servers = self.cluster.nodes

    def start_entrance(self):
        """Without agents, the first server is the one address of all. It never crashes in a cluster."""
        if not self.has_agents:
            return self.servers[0]
        agent = self.enter_context(Agent(self.servers))
        agent.wait_until_ready()
        return agent

    def start_instance(self, name, entrance):
        settings = guide.for_version(guide.JAVA, self.version) if self.has_recipe else guide.DEFAULT_JAVA
        instance = self.enter_context(Instance(name, entrance, settings, self.version, self.folder))
        instance.tell("open")
        return instance

    def sellers(self, product):
        """The instance of each order so far. Fails if an update was lost."""
        names, offset = [], 0
        for line in re.findall(r".*\n", (self.folder / product).read_text()):
            size, name = line.split()
            assert int(size) == offset, f"{product}: {name} has read {size} bytes, but written after {offset}"
            names.append(name)
            offset += len(line)
        return names

    def stuck_products(self):
        """Waits until each instance has sold each product again. Returns those for which that does not happen."""
        before = {product: len(self.sellers(product)) for product in PRODUCTS}
        names = {instance.name for instance in self.instances}

        def unsold():
            # Twice, because the first order may have begun before the fault.
            return [product for product, count in before.items()
                    if any(self.sellers(product)[count:].count(name) < 2 for name in names)]

        with contextlib.suppress(WaitedInVain):
            wait_until("all are sold", lambda: not unsold(), BLOCKED_S_MAX, 0.5)
        return unsold()

    def ask(self, *words):
        return (self.server if self.nodes == 1 else self.cluster.leader()).ask(*words)

    def release(self, products):
        """Frees stuck locks as an operator would."""
        self.releases += 1
        self.ask("DEL", *(f"orders:{product}" for product in products))
        assert not self.stuck_products()

    def rush(self):
        """Returns in the middle of a burst of orders."""
        for instance in self.instances:
            instance.tell("rush")
        time.sleep(self.chance.uniform(0.3, 0.6))

    # The faults. Each returns when it is over.

    def crash(self):
        self.rush()
        self.server.kill()
        self.server.start()

    def restart(self):
        self.rush()
        self.server.terminate()
        self.server.start()

    def stall_disk(self):
        self.rush()
        self.hung_disk.touch()
        time.sleep(OUTAGE_S)
        self.hung_disk.unlink()

    def crash_leader(self):
        leader = self.servers[1]
        self.cluster.lead(leader).close()
        self.rush()
        leader.kill()
        self.cluster.leader()
        leader.start(self.servers)

    def lose_quorum(self):
        """The leader accepts requests while its followers hang, and they may be committed afterwards."""
        leader, *followers = self.servers
        self.cluster.lead(leader).close()
        self.rush()
        for node in followers:
            node.stop()
        time.sleep(OUTAGE_S)
        for node in followers:
            node.resume()

    def kill_agent(self):
        agent = self.instances[0].entrance
        self.rush()
        agent.kill()
        agent.start()

    def kill_jvm(self):
        """It holds locks, and its other threads wait for them."""
        killed = self.instances.pop()
        killed.tell("begin-slow-orders")
        killed.tell("rush")
        time.sleep(0.5)
        killed.process.kill()
        self.instances.append(self.start_instance(f"{killed.name}+", killed.entrance))

    def pause_jvm(self):
        paused = self.instances[0]
        paused.tell("begin-slow-orders")
        self.rush()
        paused.process.send_signal(signal.SIGSTOP)
        time.sleep(PAUSE_S)
        paused.process.send_signal(signal.SIGCONT)
