"""What the agent costs: for busy clients, for one that connects for each request, and for a whole fleet."""

import contextlib
import sys
import tempfile
import time
import traceback
from collections import Counter

from lib.agent import Agent
from lib.fleet import CLOSE, ERROR, LOST_LEASE, Fleet
from lib.nodes import Cluster
from lib.processes import free_port
from lib.releases import LEVEL
from lib.resp import ErrorReply
from lib.secure import Certificates, SecureCluster
from lib.server import Server
from load import REDISSON_CYCLE, Load, alternate, cpu_seconds, load_scripts, resident_bytes, resp
from markdown import compared, figure, rounded, table
from setup import Setup, on_server_core

ROUNDS, SECONDS, CONNECTS = 15, 0.5, 300
BUSY_CLIENTS = 50, 500
AGENTS, POOL_SIZES, FAILOVERS = 200, (25, 250, 500), 3


def busy_clients(setup: Setup, clients: int) -> list[list[str]]:
    with contextlib.ExitStack() as stack:
        with on_server_core():
            cluster = stack.enter_context(Cluster())
        cluster.wait_for_level(LEVEL)
        cluster.wait_for_followers()
        agent, leader = stack.enter_context(Agent(cluster.nodes)), cluster.leader()
        agent.wait_until_ready()
        load_scripts(leader.connect())
        direct, behind = (stack.enter_context(Load(resp(each.address, REDISSON_CYCLE, clients), [leader.process.pid]))
                          for each in (leader, agent))
        alternate(setup, {"direct": direct, "through the agent": behind}, ROUNDS, SECONDS)
    return [[f"{clients} clients: cycles per second", *compared(behind.rates(), direct.rates())],
            [f"{clients} clients: cycles per CPU second of the leader",
             *compared(behind.rates_per_cpu_second(), direct.rates_per_cpu_second())]]


def short_connections(setup: Setup) -> list[str]:
    def rate(agent: Agent) -> float:
        before = cpu_seconds(server.process.pid)
        for _ in range(CONNECTS):
            agent.ask("SET", "job", "owner", "NX", "PX", 1)
        return CONNECTS / (cpu_seconds(server.process.pid) - before)

    with contextlib.ExitStack() as stack:
        certificates, port = Certificates(stack.enter_context(tempfile.TemporaryDirectory())), free_port()
        with on_server_core():
            server = stack.enter_context(Server("--tls-port", port, *certificates.options))
        agents = [stack.enter_context(Agent([f"rediss://127.0.0.1:{port}"], "--cacert", certificates.ca)),
                  stack.enter_context(Agent([server]))]
        with_tls, without = zip(*([rate(agent) for agent in agents] for _ in setup.rounds(ROUNDS)), strict=True)
    return ["requests per CPU second of the server", *compared(with_tls, without)]


def overhead(setup: Setup) -> str:
    rows = [row for clients in BUSY_CLIENTS for row in busy_clients(setup, clients)]
    return (table(["Redisson's cycle", "through the agent", "direct", "ratio"], rows) + "\n"
            + table(["a new connection for each request", "with TLS", "without", "ratio"], [short_connections(setup)]))


def fleet_row(pool_size: int, failovers: int) -> list[str]:
    count, problems = AGENTS * pool_size, []
    pauses: dict[bool, list[float]] = {False: [], True: []}
    with contextlib.ExitStack() as stack:
        # Beside its clients, each agent counts once for each node.
        with on_server_core():
            cluster = stack.enter_context(SecureCluster(options=["--maxclients", 2 * (count + 3 * AGENTS)]))
        cluster.wait_for_level(LEVEL)
        clients = stack.enter_context(Fleet([node.address for node in cluster.nodes], cluster.certificates, AGENTS))
        before = resident_bytes(pid := cluster.leader().process.pid)
        clients.connect(pool_size)
        kilobytes = (resident_bytes(pid) - before) / count / 1000
        for crashes in [False, True] * failovers:
            cluster.wait_for_followers()
            old = cluster.leader()
            with clients.working():
                try:
                    old.kill() if crashes else old.manage("FAILOVER")
                except ErrorReply as error:
                    problems.append((ERROR, f"FAILOVER: {error}"))
                # Long enough for a lease to expire.
                time.sleep(6)
            if crashes:
                with on_server_core():
                    old.start(cluster.nodes)
                # Each agent connects to this node, which takes the core from the other two.
                time.sleep(2)
            pauses[crashes].append(clients.pause_ms)
            problems += clients.problems

    print(f"  {count} connections: {pauses}", *Counter(problems).items(), flush=True)
    kinds = Counter(kind for kind, _ in problems)
    return [f"{count:,}", *map(figure, pauses.values()), *(f"{kinds[kind]:,}" for kind in (ERROR, CLOSE, LOST_LEASE)),
            rounded(kilobytes)]


def fleet(setup: Setup) -> str:
    head = ["connections", "planned failover: pause, ms", "crash: pause, ms", "errors", "closed connections",
            "lost leases", "KB per connection on the leader"]
    rows = []
    for pool_size in POOL_SIZES:
        try:
            rows.append(fleet_row(pool_size, len(setup.rounds(FAILOVERS))))
        except AssertionError:
            # A large fleet can overload the machine. The rows of the smaller ones remain valid.
            if not rows:
                raise
            traceback.print_exc()
            rows.append([f"{AGENTS * pool_size:,} (did not complete)", *"-" * (len(head) - 1)])
    return table(head, rows)


if __name__ == "__main__":
    # One row, without the other servers: redis-tests/lib/python benches/tables/agents.py CONNECTIONS FAILOVERS
    print(*fleet_row(int(sys.argv[1]) // AGENTS, int(sys.argv[2])), sep=" | ")
