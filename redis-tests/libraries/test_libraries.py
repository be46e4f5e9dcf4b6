"""Plays the scenarios with each library. See README.md."""

import os
import shutil

import pytest
from crash.test_stalls import Stalling
from lib import IS_SHORT, ROOT, jvm, releases
from lib.agent import Agent
from lib.harness import Client
from lib.packages import BUILT, SOURCES
from lib.server import Server
from libraries import addresses, choice, connections, contract, earlier, faults, holds, identity, setups, stock
from libraries.clusters import started
from libraries.stage import LOGIN, Library, add_user, urls
from libraries.suite import HERE, Suite


@pytest.fixture(scope="module")
def built():
    return Suite(Client("libraries"))


@pytest.fixture
def suite(built, client):
    built.client = client
    yield built
    assert client.results, "no scenario ran"


@pytest.mark.gate
def test_contract(suite):
    scenarios, at_once = (contract.SHORT, 8) if suite.is_short else (contract.ALL, 2)
    with started() as cluster:
        nodes = [*cluster.followers(), cluster.leader()]
        suite.play_all(scenarios, nodes, "URLs", at_once=at_once, is_short=suite.is_short)


@pytest.mark.gate
def test_holds(suite):
    with Server() as server:
        suite.play_all(holds.SHORT if suite.is_short else holds.ALL, [server], "URL")


@pytest.mark.gate
def test_urls(suite):
    with addresses.Table() as table:
        suite.client.side_by_side(lambda library: table.play(library, suite.client.check), suite.libraries, 8)


@pytest.mark.gate
def test_nodes(suite):
    suite.play_alone([choice.refuses_servers_that_share_no_locks] if suite.is_short else choice.ALL, at_once=2)


@pytest.mark.gate
def test_identity(suite):
    suite.change_servers(identity.SHORT if suite.is_short else identity.ALL, "URLs")


@pytest.mark.idle
def test_short_leases(suite):
    for fault in faults.MINORITIES:
        with started(kind=fault.cluster) as cluster:
            has_struck = suite.strike(fault, fault.line_up(cluster), "URLs", scenario=faults.keeps_short_leases)
            assert has_struck, f"no library has met {fault.name}"


@pytest.mark.gate
def test_faults(suite):
    for fault in [faults.FROZEN_LEADER] if suite.is_short else faults.ALL:
        with started() as cluster:
            assert suite.strike(fault, fault.line_up(cluster), "URLs"), f"no library has met {fault.name}"


@pytest.mark.parametrize("cause", ["disk", "process"])
@pytest.mark.parametrize("seconds", [5] if IS_SHORT else [5, 45, 90])
def test_stalls(suite, tmp_path, cause, seconds):
    fault, scenario = faults.stall(cause, seconds)
    with Stalling(tmp_path) as server:
        assert suite.strike(fault, [server], "URL", scenario=scenario), f"no library has met {fault.name}"
        assert server.logged_stalls("")


@pytest.mark.gate
def test_setups(suite):
    suite.play_alone(setups.SHORT if suite.is_short else setups.ALL, at_once=8)


@pytest.mark.gate
def test_connections(suite):
    suite.play_alone(connections.SHORT if suite.is_short else connections.ALL, at_once=8)


def test_clients(suite):
    """With a Redis client of the user, in its default settings."""
    for how in ("client", "sentinel", "cluster"):
        with started("--cluster-enabled", "yes" if how == "cluster" else "no") as cluster:
            scenarios = [*contract.QUICK, *holds.QUICK, contract.finished_program_ends_without_closing]
            suite.play_all(scenarios, cluster.nodes, how, how)
            nodes = faults.KILLED_LEADER.line_up(cluster)
            suite.strike(faults.KILLED_LEADER, nodes, how, how, entrances=nodes[1:] if how == "client" else nodes)
    with Server() as server:
        server.ask("ACL", "SETUSER", "default", "resetchannels")
        suite.play_all(contract.QUICK, [server], "no permission for the channel", "client")


def test_agent(suite):
    with started() as cluster, Agent(cluster.nodes) as agent:
        suite.play_all(contract.SHORT, cluster.nodes, "agent", "client", entrances=[agent])
        suite.play_all(holds.QUICK, cluster.nodes, "agent and nodes", entrances=[agent, *cluster.nodes])
    for fault in (faults.KILLED_LEADER, faults.FROZEN_LEADER):
        with started() as cluster, Agent(cluster.nodes) as agent:
            suite.strike(fault, fault.line_up(cluster), "agent", "client", entrances=[agent])


def test_old_server(suite):
    with started(binaries=3 * [releases.program()]) as cluster:
        nodes, title = faults.FROZEN_LEADER.line_up(cluster), f"nodes of {earlier.RELEASE}, the fewest permissions"
        add_user(nodes[0])
        scenarios = [each for each in contract.QUICK + holds.QUICK if each is not holds.lists_the_holders]
        suite.play_all(scenarios, nodes, title, login=LOGIN)
        suite.strike(faults.FROZEN_LEADER, nodes, title, login=LOGIN)


def test_together(suite):
    jars = jvm.redisson_class_path()
    redisson = Library("Redisson", ["java", *jvm.OPTIONS, "-cp", jars, HERE / "drivers/redisson/Driver.java"])
    redisson.hows = ("client",)
    suite.share_one_key("all libraries and Redisson", [*suite.libraries, redisson])


def test_old_libraries(suite):
    old = suite.build_old("old_libraries")
    suite.share_one_key(f"the libraries of {earlier.RELEASE} and of this version", [*suite.libraries, *old])
    with started() as cluster:
        suite.using(old).play_all(contract.QUICK + holds.QUICK, cluster.nodes, f"library of {earlier.RELEASE}")
    suite.using(old).change_servers([identity.MOVED], f"library of {earlier.RELEASE}")


def test_old_programs(suite):
    old, scenarios = suite.using(suite.build_old("old_drivers")), contract.SHORT + holds.QUICK
    with Server(binary=releases.program()) as server:
        old.play_all(scenarios, [server], f"driver and server of {earlier.RELEASE}")
    with Server() as server:
        old.play_all(scenarios, [server], f"driver of {earlier.RELEASE}")
        for name, language in suite.packages.items():
            with suite.client.check(f"{name}: the program in the README of {earlier.RELEASE}"):
                code = earlier.readme_program(earlier.sources(suite.client.home), name, urls([server]))
                command = language.old_readme(suite.folder(name, "old_readme"), code)
                status, out = suite.client.command(command, ROOT, os.environ, 120)
                assert status == 0 and "working with fencing token" in out, f"status {status}: {out}"
                assert server.ask("EXISTS", "orders:42") == 0


@pytest.mark.gate
def test_own_tests(suite):
    def test(name):
        with suite.client.check(f"{name}: its own tests"), Server() as server:
            command = suite.languages[name].own_tests(suite.client.home / name)
            status, out = suite.client.command(command, ROOT, {**os.environ, "HOLDFAST_URL": urls([server])}, 600)
            assert status == 0, print(out) or f"status {status}; its output is above"

    suite.client.side_by_side(test, [name for name, each in suite.languages.items() if hasattr(each, "own_tests")])


def test_stock(suite):
    with suite.client.check("PostgreSQL refuses the paused worker of docs/examples/stock.py"):
        stock.check()


def test_installs(suite):
    repository = suite.client.folder("holdfast.git")
    shutil.copytree(SOURCES, repository / "clients", ignore=shutil.ignore_patterns(*BUILT))
    for words in (["init", "--initial-branch=main"], ["add", "."], ["commit", "--message=clients"]):
        suite.client.fetch(["git", "-c", "user.name=test", "-c", "user.email=test@localhost", *words], repository)
    with Server() as server:
        for name, language in suite.packages.items():
            for way, command in language.installs(suite.client.folder(name), repository.as_uri()):
                other = suite.using([Library(name, command, language)])
                other.play_all(contract.QUICK, [server], f"installed from {way}")


def test_versions(suite):
    """One after the other, because a language may build each version in the same place."""
    for name, language in suite.packages.items():
        for version, command in language.versions(suite.folder(name, "versions")):
            other = suite.using([Library(f"{name} ({version})", command, language)])
            for group in (test_contract, test_holds, test_urls, test_nodes, test_connections, test_short_leases,
                          test_clients):
                group(other)
