"""The examples with an application and its agent. The application runs in the container of the agent, whose network
and image it shares."""

import re
import subprocess
from contextlib import contextmanager

import yaml
from containers import Container
from lib.processes import running
from lib.waiting import wait_until
from orchestrators import SECRETS, expand_variables, http_status, read_compose_file


def in_compose(machine, program):
    """Starts the agent. Returns its container, and the command of the application."""
    path = machine.image.path.with_name("compose-application.yaml")
    project = read_compose_file(program, path, machine.new_folder())
    agent, application = (project["services"][name] for name in ("agent", "application"))
    assert application["network_mode"] == agent["network_mode"] == "service:network" and "secrets" not in agent
    mounts = [(project["secrets"][it["source"]]["file"], it["target"], True) for it in application["secrets"]]
    mounts.append((machine.new_folder(), machine.image.volume, True))
    container = Container(machine, agent["environment"], mounts, agent["command"])
    wait_until("the agent is healthy", lambda: container.execute(agent["healthcheck"]["test"][1:]).returncode == 0)
    return container, application["entrypoint"]


def in_kubernetes(machine):
    """Like `in_compose`."""
    path = machine.image.path.with_name("kubernetes-application.yaml")
    pod = yaml.safe_load(path.read_text())["spec"]["template"]["spec"]
    [agent], [application] = pod["initContainers"], pod["containers"]
    assert agent["restartPolicy"] == "Always"
    mounts = [(machine.new_folder(), machine.image.volume, True)]
    container = Container(machine, expand_variables(agent, "application", {}), mounts, agent["args"])
    ports = {port["name"]: port["containerPort"] for port in agent["ports"]}
    probes = [agent[name]["httpGet"] for name in ("startupProbe", "livenessProbe")]
    wait_until("the probes succeed",
               lambda: all(http_status(container.address, ports[it["port"]], it["path"], 2) == 200 for it in probes))
    variables = [f"{it['name']}={SECRETS[it['valueFrom']['secretKeyRef']['key']]}\n" for it in application["env"]]
    return container, ["env", *variables, *application["command"]]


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
