"""The examples of docs/guides/redisson.md, as the page has them."""

import contextlib
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml
from lib import BINARY, ROOT
from lib.agent import Agent, error_of
from lib.jvm import OLD_REDISSON, OPTIONS, REDISSON, redisson_class_path, with_redisson
from lib.processes import dialogue
from lib.secure import SecureCluster
from lib.server import Server
from lib.waiting import wait_for, wait_until
from redisson.guide import (
    ADDRESS,
    APPLICATION_YML,
    CONFIG_FILE,
    JAVA,
    PAGE,
    PASSWORD,
    block,
    for_version,
    server_options,
)

PROGRAM = Path(__file__).with_name("Production.java")
EXAMPLES = Path(__file__).with_name("examples")


def application(folder, name, version, entrance):
    source = folder / f"{name}.java"
    settings = for_version(JAVA, version).replace(ADDRESS, entrance.address)
    source.write_text(PROGRAM.read_text().replace("// SETTINGS", settings))
    return dialogue([*with_redisson(version), *OPTIONS[:2], source, name],
                    env={**os.environ, "REDIS_PASSWORD": PASSWORD})


def wait_for_orders(tell):
    goal = int(tell("fewest-orders")) + 2
    wait_until("each thread has had its lock", lambda: int(tell("fewest-orders")) >= goal, pause_s=0.2)


@pytest.mark.gate
def test_application_yml_has_the_settings_of_the_java_code():
    settings = yaml.safe_load(yaml.safe_load(APPLICATION_YML)["spring.redis.redisson.config"])
    setters = {name[0].lower() + name[1:] for name in re.findall(r"\.set(\w+)\(", JAVA)}
    assert settings["singleServerConfig"].keys() == setters == {"address", "username", "password", "clientName"}


@pytest.mark.gate
@pytest.mark.parametrize("file", ["guides/redisson.md", "operating/production.md", "deploy/holdfast-agent.service",
                                  "deploy/compose-application.yaml", "deploy/kubernetes-application.yaml"])
def test_deployments_leave_the_timeouts_of_the_agent_alone(file):
    assert not re.search(r"(?i)(request|connection)[-_]timeout", (ROOT / "docs" / file).read_text())


@pytest.mark.gate
def test_production_guide_has_the_config_file():
    page = (ROOT / "docs/operating/production.md").read_text().replace("$(digest orders)", "DIGEST")
    assert set(CONFIG_FILE.splitlines()) <= set(page.splitlines())


@pytest.mark.idle
def test_failover_and_crash_cause_no_error(tmp_path):
    """The check of the page, with its user and with TLS."""
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(SecureCluster(options=server_options()))
        urls = [f"rediss://{node.address}" for node in cluster.nodes]
        agent = stack.enter_context(Agent(urls, "--cacert", cluster.certificates.ca))
        applications = {name: stack.enter_context(application(tmp_path, name, version, agent))
                        for name, version in {"old": OLD_REDISSON, "new": REDISSON}.items()}
        for tell in applications.values():
            assert tell("start") == "ok"
            wait_for_orders(tell)

        successor = cluster.followers()[0]
        cluster.lead(successor).close()
        cluster.wait_for_followers()
        successor.kill()

        for name, tell in applications.items():
            wait_for_orders(tell)
            assert tell("stop") == "[]", f"{name} has had errors"
            assert cluster.leader().ask("KEYS", f"{name}:*") == []
        assert not agent.closed()


@pytest.mark.parametrize("version", [REDISSON, OLD_REDISSON])
def test_payment_is_fenced_and_health_check_follows_the_server(client, tmp_path, version):
    jars = client.home / "examples"
    client._once(jars, (EXAMPLES / "pom.xml").read_text(), lambda: client.fetch(
        ["mvn", "-B", "-q", "dependency:copy-dependencies", f"-DoutputDirectory={jars}"], cwd=EXAMPLES))

    with Server(*server_options()) as server, Agent([server]) as agent:
        examples = block("With Spring's JdbcTemplate") + block("In a @Configuration")
        source = (EXAMPLES / "Examples.java").read_text().replace("// EXAMPLES", examples)
        source = source.replace("// SETTINGS", for_version(JAVA, version)).replace(ADDRESS, agent.address)
        (tmp_path / "Examples.java").write_text(source.replace(":9121", f":{agent.http_port}"))

        command = ["java", *OPTIONS[:2], "-cp", f"{redisson_class_path(version)}:{jars}/*", tmp_path / "Examples.java"]
        with dialogue(command, env={**os.environ, "REDIS_PASSWORD": PASSWORD}) as tell:
            assert tell("pay") == "99 paid"
            assert tell("pay-and-lose-lock") == "89 The lock was lost, and nothing was paid"
            assert tell("pay") == "88 paid"

            wait_for("UP", tell, "health")
            server.kill()
            wait_for("DOWN", tell, "health")


@pytest.mark.gate
def test_old_redis_gets_the_user_and_then_refuses_locks_of_a_rollback():
    create, guard = map(shlex.split, re.findall(r"redis-cli -h old-redis (.*)", PAGE))
    take = ("EVAL", "return redis.call('hincrby', KEYS[1], 'owner', 1)", 1, "orders:42")
    with Server(binary=shutil.which("redis-server")) as redis, redis.connect() as migrated:
        redis.ask(*create)
        migrated.ask("AUTH", "orders", "PASSWORD")
        assert [migrated.ask(*take), redis.ask(*take)] == [1, 2]

        redis.ask(*guard)
        assert error_of(redis.ask, *take).startswith("NOPERM")
        assert redis.ask("INCR", "prices::7") == 1


@pytest.mark.parametrize(("version", "without"), [
    pytest.param(REDISSON, None, marks=pytest.mark.gate), (OLD_REDISSON, None), (REDISSON, "lock-shared-tokens")])
def test_tokens_grow_through_a_restore_and_a_loss_of_all_data(tmp_path, version, without):
    """Without the option of the page, the loss of all data sets them back."""
    restored, empty = tmp_path / "restored", tmp_path / "empty"
    with Server(*server_options(without)) as server, application(tmp_path, "stock", version, server) as tell:
        def token_after_start_in(directory):
            server.terminate()
            first, server.directory = server.directory, directory
            server.start()
            server.directory = first
            return int(tell("token"))

        restored.mkdir()
        empty.mkdir()
        saved = int(tell("token"))
        subprocess.run([BINARY, "backup", restored / "dump.rdb", "--url", server.address], check=True)
        highest = max(int(tell("token")) for _ in range(10))
        after_restore, after_loss = token_after_start_in(restored), token_after_start_in(empty)

    if without:
        assert (saved, highest, after_loss) == (1, 11, 1) and after_restore > highest
    else:
        assert saved < highest < after_restore < after_loss
