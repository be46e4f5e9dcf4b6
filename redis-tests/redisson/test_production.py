"""The settings for production of docs/guides/redisson.md, as the page has them."""

import contextlib
import os
import re
import subprocess
import time
from pathlib import Path

import pytest
import yaml
from lib import BINARY, ROOT, releases
from lib.agent import Agent
from lib.jvm import OLD_REDISSON, OPTIONS, REDISSON, with_redisson
from lib.processes import dialogue
from lib.secure import SecureCluster
from lib.server import Server
from lib.waiting import wait_until
from redisson.guide import (
    ADDRESS,
    AGENT_TIMEOUTS,
    APPLICATION_YML,
    CONFIG_FILE,
    JAVA,
    PASSWORD,
    for_version,
    server_options,
)

PROGRAM = Path(__file__).with_name("Production.java")
OUTAGE_S = 10


def agent_of(cluster, has_timeouts=True):
    """The command of the page, with the addresses and the CA of `cluster`."""
    return Agent([f"rediss://{node.address}" for node in cluster.nodes], "--cacert", cluster.certificates.ca,
                 *AGENT_TIMEOUTS * has_timeouts)


def application(folder, name, version, entrance, settings=JAVA):
    source = folder / f"{name}.java"
    settings = for_version(settings, version).replace(ADDRESS, entrance.address)
    source.write_text(PROGRAM.read_text().replace("// SETTINGS", settings))
    return dialogue([*with_redisson(version), *OPTIONS[:2], source, name],
                    env={**os.environ, "REDIS_PASSWORD": PASSWORD})


def wait_for_orders(tell):
    goal = int(tell("fewest-orders")) + 2
    wait_until("each thread has had its lock", lambda: int(tell("fewest-orders")) >= goal, pause_s=0.2)


@pytest.mark.gate
def test_application_yml_has_the_settings_of_the_java_code():
    settings = yaml.safe_load(yaml.safe_load(APPLICATION_YML)["spring.redis.redisson.config"])
    settings |= settings.pop("singleServerConfig")
    setters = {name[0].lower() + name[1:]: value for name, value in re.findall(r"\.set(\w+)\(([^)]*)", JAVA)}
    assert settings.keys() == setters.keys()
    assert all(settings[name] == int(value) for name, value in setters.items() if value[0].isdigit())


@pytest.mark.gate
@pytest.mark.parametrize("file", ["operating/production.md", "deploy/compose-application.yaml",
                                  "deploy/kubernetes-application.yaml"])
def test_deployments_have_the_timeouts_of_the_agent(file):
    found = re.findall(r"HOLDFAST_AGENT_(\w+)_TIMEOUT\D+(\d+)", (ROOT / "docs" / file).read_text())
    assert [word for name, seconds in found for word in (f"--{name.lower()}-timeout", seconds)] == AGENT_TIMEOUTS


@pytest.mark.gate
def test_production_guide_has_the_config_file():
    page = (ROOT / "docs/operating/production.md").read_text().replace("$(digest orders)", "DIGEST")
    assert set(CONFIG_FILE.splitlines()) <= set(page.splitlines())


def test_ten_seconds_without_a_quorum_leave_no_lock_held(tmp_path):
    """The leader accepts requests while its followers hang, and commits them afterwards. An application with the
    default timeouts shows that this outage is dangerous."""
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(SecureCluster(options=server_options()))
        cluster.wait_for_level(releases.LEVEL)
        agent, default_agent = (stack.enter_context(agent_of(cluster, has_timeouts)) for has_timeouts in (True, False))
        advised = {name: stack.enter_context(application(tmp_path, name, version, agent))
                   for name, version in {"old": OLD_REDISSON, "new": REDISSON}.items()}
        impatient = re.sub(r"\.set(Timeout|Subscription|Retry|Ping)\w*\(\w+\)", "", JAVA)
        default = stack.enter_context(application(tmp_path, "default", REDISSON, default_agent, impatient))
        for tell in *advised.values(), default:
            assert tell("start") == "ok"
            wait_for_orders(tell)

        followers = cluster.followers()
        for node in followers:
            node.stop()
        time.sleep(OUTAGE_S)
        for node in followers:
            node.resume()

        for name, tell in advised.items():
            wait_for_orders(tell)
            assert tell("stop") == "[]", f"{name} has had errors"
            assert cluster.leader().ask("KEYS", f"{name}:*") == []
        assert not agent.closed()
        assert default("stop") != "[]"
        assert cluster.leader().ask("KEYS", "default:*")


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
