"""An agent that nobody attends: restarts, certificates, wrong addresses, slow links and other versions."""

import subprocess
import time

import pytest
from agent import counting, faults
from lib import BINARY, releases
from lib.agent import PATIENT, ActivatedAgent, Agent, error_of
from lib.nodes import Cluster
from lib.processes import free_port
from lib.proxy import Proxy
from lib.secure import make_certificate
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until


def wait_for_log(agent, text):
    wait_until(f"the agent logs {text!r}", lambda: text in agent.log_file.read_text())


def wait_until_unready(agent):
    def is_unready():
        try:
            return not agent.get("/readyz")
        except OSError as error:
            return "503" in str(error)

    wait_until("the agent is not ready", is_unready)


@pytest.mark.gate
def test_the_socket_of_systemd_outlasts_a_restart(server):
    with ActivatedAgent([server], *PATIENT) as agent:
        agent.terminate()
        with agent.connect() as connection:
            connection.send("INCR", "n")
            agent.start()
            assert connection.reply() == 1


@pytest.mark.gate
def test_the_agent_can_wait_for_its_clients(server):
    with Agent([server], *PATIENT, "--wait-for-clients", 600) as agent:
        with agent.connect() as connection:
            connection.ask("PING")
            agent.process.terminate()
            wait_for_log(agent, "until the clients have left")
            assert [connection.ask("INCR", "n"), agent.ask("INCR", "n")] == [1, 2]
        assert agent.process.wait(LIMIT_S) == 0


@pytest.mark.gate
def test_separate_servers_are_never_both_used(server):
    with Server() as other:
        command = [BINARY, "agent", "--listen", f"127.0.0.1:{free_port()}", "--url", server.address,
                   "--url", other.address]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S, check=False)
        assert ended.returncode == 64 and server.address in ended.stderr and other.address in ended.stderr, ended
        other.kill()
        with Agent([other, server], "--request-timeout", 0.3) as agent:
            agent.wait_until_ready()
            server.kill()
            other.start()
            wait_for_log(agent, f"{other.address}: it shares no locks with the cluster")
            assert error_of(agent.ask, "INCR", "n").startswith("READONLY")
            server.start()
            # One of two addresses is no majority.
            wait_for_log(agent, f"{server.address}: it shares no locks with the cluster")
            assert other.ask("DBSIZE") == 0


@pytest.mark.gate
def test_certificates_are_reloaded_and_a_failing_link_is_reported(server):
    cert, key, own_cert, own_key = (server.directory / name for name in ("cert", "key", "own-cert", "own-key"))

    def copy_to_agent():
        own_cert.write_bytes(cert.read_bytes())
        own_key.write_bytes(key.read_bytes())

    make_certificate(cert, key)
    copy_to_agent()
    port = free_port()
    agent = Agent([f"rediss://localhost:{port}"], *PATIENT)
    agent.environment = {"HOLDFAST_AGENT_CACERT": own_cert, "HOLDFAST_AGENT_CERT": own_cert,
                         "HOLDFAST_AGENT_KEY": own_key}
    with (Server("--tls-port", port, "--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", cert) as tls,
          agent, agent.connect() as old):
        assert old.ask("INCR", "n") == 1
        make_certificate(cert, key)
        tls.ask("CONFIG", "SET", "tls-cert-file", cert, "tls-key-file", key, "tls-ca-cert-file", cert)
        own_key.write_text("incomplete")
        with agent.connect() as new:
            wait_for_log(agent, f"Cannot serve new clients through localhost:{port}: invalid peer certificate")
            wait_for_log(agent, "Keeping the old TLS certificates")
            wait_until_unready(agent)
            assert old.ask("INCR", "n") == 2
            copy_to_agent()
            assert new.ask("INCR", "n") == 3
        agent.wait_until_ready()


@pytest.mark.gate
def test_an_idle_agent_keeps_its_connection_on_a_slow_link(server):
    def opens_none():
        before = slow.connections
        time.sleep(2.5)
        return slow.connections == before

    with Proxy(server.port, delay_s=0.1) as slow, Agent([slow]) as agent:
        agent.wait_until_ready()
        wait_until("the agent opens no further connection", opens_none)


@pytest.mark.idle
def test_leader_that_stalls_closes_no_subscriber(cluster, agent):
    with agent.connect() as subscriber:
        subscriber.ask("SUBSCRIBE", "news")
        with counting.Load(agent) as load:
            for number in range(10):
                with faults.freeze(cluster, cluster.leader()):
                    time.sleep(0.7)
                load.wait_for_progress()
                assert agent.ask("PUBLISH", "news", number) == 1 and int(subscriber.reply()[2]) == number


@pytest.mark.parametrize("older", ["agent", "servers"])
def test_counting_with_the_last_release(older):
    old = releases.program()
    servers, program, level = (BINARY, old, releases.LEVEL) if older == "agent" else (old, BINARY, releases.LAST_LEVEL)
    with Cluster([servers] * 3) as cluster:
        cluster.wait_for_level(level)
        with Agent(cluster.nodes, *PATIENT, binary=program) as agent:
            counting.count_through(cluster, agent, [faults.failover, faults.kill, faults.restart], [], 3)
            agent.terminate()
            assert agent.process.returncode == 0


def test_counting_through_an_upgrade_of_the_servers():
    with Cluster([releases.program()] * 3) as cluster:
        cluster.wait_for_level(releases.LAST_LEVEL)
        with Agent(cluster.nodes, *PATIENT) as agent, counting.Load(agent) as load:
            for node in cluster.nodes:
                cluster.restart(node, node.options, BINARY)
                cluster.lead(node)
                load.wait_for_progress()


def test_upgrade_and_rollback_behind_the_agent_of_the_last_release():
    old, level = releases.program(), releases.LAST_LEVEL
    with Cluster([old] * 3) as cluster, Agent(cluster.nodes, *PATIENT, binary=old) as agent:
        cluster.wait_for_level(level)
        token = agent.ask("LOCK", "job", "owner", "PX", 3_600_000)
        with counting.Load(agent) as load:
            for binary in BINARY, old:
                for node in cluster.nodes:
                    cluster.restart(node, ["--cluster-feature-level-max", level], binary)
                    with cluster.lead(node) as leader:
                        leader.ask("BGREWRITEAOF")
                    load.wait_for_progress()

                # The next leader has only what its own files and the log of the others have.
                with faults.kill(cluster, cluster.leader()):
                    load.wait_for_progress()
                cluster.wait_for_followers()
                assert agent.ask("LOCK", "job", "owner", "PX", 3_600_000, "XX") == token
