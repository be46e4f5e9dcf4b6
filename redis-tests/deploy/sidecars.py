"""The example with an application and its agent. The application runs in the container of the agent, whose network
and image it shares."""

import re
import subprocess
from contextlib import contextmanager

from deploy.compose import read_compose_file
from deploy.containers import Container
from lib import ROOT
from lib.processes import running
from lib.waiting import wait_until


def in_compose(machine, program):
    """Starts the agent. Returns its container, and the command of the application."""
    path = ROOT / "docs/deploy/compose-application.yaml"
    project = read_compose_file(program, path, machine.new_folder())
    agent, application = (project["services"][name] for name in ("agent", "application"))
    assert application["network_mode"] == agent["network_mode"] == "service:network" and "secrets" not in agent
    mounts = [(project["secrets"][it["source"]]["file"], it["target"], True) for it in application["secrets"]]
    mounts.append((machine.new_folder(), machine.image.volume, True))
    container = Container(machine, agent["environment"], mounts, agent["command"])
    wait_until("the agent is healthy", lambda: container.execute(agent["healthcheck"]["test"][1:]).returncode == 0)
    return container, application["entrypoint"]


@contextmanager
def counting(container, command):
    """Meanwhile the application counts on one connection, without an error, a gap or a repeat."""
    path = container.log_file.with_name("application")

    def wait_for_count():
        before = path.read_text()
        wait_until(lambda: f"it counts after {before[-200:]!r}:\n{container.log()}", lambda: path.read_text() != before)

    with path.open("w") as out, running(container.inside(command), stdout=out, stderr=subprocess.STDOUT):
        wait_for_count()
        yield
        wait_for_count()
        counts = re.findall(r"(.*)\n", path.read_text())
        container.stop(10)
    assert counts == [str(count + 1) for count in range(len(counts))], counts
