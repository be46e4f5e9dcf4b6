"""Starts what an application connects to: one server, Redis with two replicas, or three nodes with agents."""

import contextlib
import os
import tempfile
from dataclasses import dataclass
from pathlib import Path

from lib.agent import Agent
from lib.nodes import Cluster
from lib.server import Server, ServerProcess
from lib.waiting import wait_until
from network.lab import NODES, Lab, address
from setup import version


@dataclass(frozen=True)
class Plan:
    """With `is_replicated`, Redis has two replicas, which it does not wait for, and holdfast has three nodes."""

    binary: Path
    options: tuple[str, ...] = ()
    is_replicated: bool = False


@dataclass
class Deployment:
    """`addresses` has one entry for each application."""

    leader: ServerProcess
    addresses: list[str]


class DefaultServer(Server):  # type: ignore[misc]
    """Stores its data as the program does by default."""

    def arguments(self) -> list[object]:
        return ["--port", self.port, "--dir", self.directory]


class Deployments(contextlib.ExitStack):
    """With `lab`, each server runs on one of its hosts. Without, all use loopback and the disk of this machine."""

    def __init__(self, applications: int, lab: Lab | None = None) -> None:
        super().__init__()
        self.applications, self.lab = applications, lab

    def start(self, plan: Plan) -> Deployment:
        if not plan.is_replicated:
            leader = self.server(plan, 0)
        elif version(plan.binary).startswith("holdfast"):
            return self.three_nodes(plan)
        else:
            leader = self.master(plan)
        return Deployment(leader, [leader.address] * self.applications)

    def place(self, server: ServerProcess, host: int) -> None:
        if self.lab:
            namespace = f"/proc/{os.getpid()}/fd/{self.lab.namespaces[host]}"
            server.host, server.directory = address(host), Path(tempfile.mkdtemp(dir=self.lab.folder))
            server.wrapper = ["nsenter", f"--net={namespace}", *self.lab.command, "disk", host]
            server.options += ["--protected-mode", "no", "--bind", server.host]

    def server(self, plan: Plan, host: int, *options: object) -> ServerProcess:
        folder = self.enter_context(tempfile.TemporaryDirectory())
        server = DefaultServer(*plan.options, *options, binary=plan.binary, directory=folder)
        self.place(server, host)
        return self.enter_context(server)

    def master(self, plan: Plan) -> ServerProcess:
        master = self.server(plan, 0, "--repl-diskless-sync-delay", 0)
        for host in NODES[1:]:
            self.server(plan, host, "--replicaof", master.host, master.port)
        wait_until("both replicas are online", lambda: master.ask("INFO", "replication").count(b"state=online") == 2)
        return master

    def three_nodes(self, plan: Plan) -> Deployment:
        cluster = Cluster([plan.binary] * len(NODES), [*plan.options, "--masterauth", "secret"])
        for host, node in zip(NODES, cluster.nodes, strict=True):
            self.place(node, host)
        self.enter_context(cluster).wait_for_followers()

        agents = [self.enter_context(Agent(cluster.nodes, binary=plan.binary)) for _ in range(self.applications)]
        for agent in agents:
            agent.wait_until_ready()
        return Deployment(cluster.leader(), [agent.address for agent in agents])
