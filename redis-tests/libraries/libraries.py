"""Plays the scenarios with each library. See README.md."""

import argparse
import contextlib
import importlib
import os
import queue
import shutil
import threading
import time
from pathlib import Path
from types import SimpleNamespace

import contract
import faults
import setups
import stock
from lib import BINARY, ROOT, harness, jvm, releases
from lib.nodes import Cluster
from lib.packages import BUILT, SOURCES
from lib.processes import free_port, listens, running
from lib.server import Server
from lib.waiting import wait_until
from stage import Library, Stage, urls

HERE = Path(__file__).resolve().parent
LANGUAGES = sorted(path.stem for path in HERE.glob("languages/*.py"))


@contextlib.contextmanager
def three_nodes(*options):
    with Cluster(options=options) as cluster:
        cluster.wait_for_level(3)
        cluster.wait_for_followers()
        yield cluster


@contextlib.contextmanager
def agent_of(nodes):
    port = free_port()
    agent = SimpleNamespace(address=f"127.0.0.1:{port}")
    with (nodes[0].directory.parent / "agent.log").open("w") as log, running(
            [BINARY, "agent", "--listen", agent.address, "--url", urls(nodes)], stdout=log, stderr=log):
        wait_until("the agent listens", lambda: listens(port))
        yield agent


class Suite:
    """Each name in GROUPS is a method."""

    GROUPS = ("contract", "faults", "together", "own_tests", "stock", "setups", "clients", "agent", "old_server",
              "installs")
    SHORT_GROUPS = ("contract", "faults", "own_tests")

    def __init__(self, client, arguments):
        self.client, self.is_short, self.word = client, arguments.short, arguments.scenario
        self.languages = {name: importlib.import_module(f"languages.{name}") for name in arguments.only}
        self.libraries = []
        client.side_by_side(self.build, self.languages, at_once=2)

    def build(self, name):
        language = self.languages[name]
        (self.client.home / name).mkdir(exist_ok=True)
        hows = {"hows": language.HOWS} if hasattr(language, "HOWS") else {}
        self.libraries += [Library(*driver, **hows) for driver in language.drivers(self.client.home / name).items()]

    def play(self, scenarios, argument, title):
        for scenario in scenarios:
            if self.word in scenario.__name__:
                with self.client.check(f"{title}: {scenario.__name__.replace('_', ' ')}"):
                    scenario(argument)

    def play_all(self, scenarios, nodes, title, how="urls", at_once=8, **options):
        def play(library):
            with Stage(library, nodes, how=how, **options) as stage:
                self.play(scenarios, stage, f"{library.name}, {title}")

        self.client.side_by_side(play, [each for each in self.libraries if how in each.hows], at_once)

    def strike(self, fault, nodes, title, how="urls", **options):
        """Strikes the first node when all libraries are ready."""
        libraries = [each for each in self.libraries if how in each.hows]
        ready = threading.Barrier(max(len(libraries), 1), lambda: fault.strike(nodes[0]), timeout=120)

        def play(library):
            with (self.client.check(f"{library.name}, {title}: outlasts {fault.name}"),
                  Stage(library, nodes, how=how, **options) as stage):
                faults.outlast(stage, ready.wait)

        self.client.side_by_side(play, libraries, ready.parties)

    def contract(self):
        scenarios, at_once = (contract.SHORT, 8) if self.is_short else (contract.ALL, 2)
        with three_nodes() as cluster:
            nodes = [*cluster.followers(), cluster.leader()]
            self.play_all(scenarios, nodes, "URLs", at_once=at_once, is_short=self.is_short)

    def faults(self):
        for fault in [faults.FROZEN_LEADER] if self.is_short else faults.ALL:
            with three_nodes() as cluster:
                self.strike(fault, fault.line_up(cluster), "URLs")

    def setups(self):
        self.client.side_by_side(lambda library: self.play(setups.ALL, library, library.name), self.libraries, 8)

    def clients(self):
        """With a Redis client of the user, in its default settings."""
        for how in ("client", "sentinel", "cluster"):
            with three_nodes("--cluster-enabled", "yes" if how == "cluster" else "no") as cluster:
                scenarios = [*contract.QUICK, contract.finished_program_ends_without_closing]
                self.play_all(scenarios, cluster.nodes, how, how)
                nodes = faults.KILLED_LEADER.line_up(cluster)
                self.strike(faults.KILLED_LEADER, nodes, how, how, entrances=nodes[1:] if how == "client" else nodes)

    def agent(self):
        with three_nodes() as cluster, agent_of(cluster.nodes) as agent:
            self.play_all(contract.SHORT, cluster.nodes, "agent", "client", entrances=[agent])
        for fault in (faults.KILLED_LEADER, faults.FROZEN_LEADER):
            with three_nodes() as cluster, agent_of(cluster.nodes) as agent:
                self.strike(fault, fault.line_up(cluster), "agent", "client", entrances=[agent])

    def old_server(self):
        with Server(binary=releases.program("0.1.2")) as server:
            self.play_all(contract.BASIC, [server], "server 0.1.2")
        with Server("--cluster-feature-level-max", 2) as server:
            self.play_all(contract.QUICK, [server], "feature level 2", "client")

    def together(self):
        jar = self.client.jar("org.redisson:redisson-all:4.7.0")
        redisson = Library("Redisson", ["java", *jvm.OPTIONS, "-cp", jar, HERE / "drivers/redisson/Driver.java"])
        with (self.client.check("all libraries and Redisson exclude each other on one key"),
              three_nodes() as cluster, contextlib.ExitStack() as stages):
            drivers = [stages.enter_context(Stage(each, cluster.nodes, how="client" if each is redisson else "urls"))
                       .driver for each in (*self.libraries, redisson)]
            grants = queue.SimpleQueue()
            for driver in drivers:
                driver.grants = grants
            for _ in range(30):
                drivers.append(drivers.pop(0))
                contract.serve(grants, len([driver.lock("job") for driver in 2 * drivers]))

    def own_tests(self):
        def test(name):
            with self.client.check(f"{name}: its own tests"), Server() as server:
                command = self.languages[name].own_tests(self.client.home / name)
                status, out = self.client.command(command, ROOT, {**os.environ, "HOLDFAST_URL": urls([server])}, 600)
                assert status == 0, print(out) or f"status {status}; its output is above"

        self.client.side_by_side(test, [name for name, each in self.languages.items() if hasattr(each, "own_tests")])

    def stock(self):
        with self.client.check("PostgreSQL refuses the paused worker of docs/examples/stock.py"):
            stock.check()

    def installs(self):
        repository = self.client.folder("holdfast.git")
        shutil.copytree(SOURCES, repository / "clients", ignore=shutil.ignore_patterns(*BUILT))
        for words in (["init", "--initial-branch=main"], ["add", "."], ["commit", "--message=clients"]):
            self.client.fetch(["git", "-c", "user.name=test", "-c", "user.email=test@localhost", *words], repository)
        with Server() as server:
            for name, language in self.languages.items():
                for way, command in language.installs(self.client.folder(name), repository.as_uri()):
                    with Stage(Library(name, command), [server]) as stage:
                        self.play(contract.QUICK, stage, f"{name}, installed from {way}")


def body(client):
    suite = Suite(client, arguments)
    print(f"  built in {time.monotonic() - client.started:.0f} s", flush=True)
    for group in arguments.groups or (Suite.SHORT_GROUPS if arguments.short else Suite.GROUPS):
        start = time.monotonic()
        getattr(suite, group)()
        print(f"  {group} took {time.monotonic() - start:.0f} s", flush=True)


parser = argparse.ArgumentParser(prog="run")
parser.add_argument("--short", action="store_true", help="fewer groups, scenarios and tasks")
parser.add_argument("--only", type=lambda text: text.split(","), default=LANGUAGES, metavar=",".join(LANGUAGES))
parser.add_argument("--scenario", default="", metavar="WORD", help="only the scenarios whose names contain this")
parser.add_argument("groups", nargs="*", metavar="GROUP", help=", ".join(Suite.GROUPS))
arguments = parser.parse_args()
if unknown := {*arguments.groups} - {*Suite.GROUPS} | {*arguments.only} - {*LANGUAGES}:
    parser.error(f"unknown: {', '.join(unknown)}")
harness.run("libraries", "The libraries in clients/", body)
