"""Imitates what Compose and Kubernetes do with the fields of their files."""

import http.client
import json
import os
import re
import shutil
import ssl
import time

import yaml
from containers import NETWORK, Container, output
from lib.waiting import wait_until

SECRETS = {"password": "password-of-the-test", "cluster-secret": "secret-of-the-test"}
NAMESPACE = "locks"


def write_secrets(folder, mode, group=0):
    """With a line end, as `openssl rand -hex 32 > FILE` writes them."""
    for name, secret in SECRETS.items():
        (folder / name).write_text(f"{secret}\n")
        (folder / name).chmod(mode)
        os.chown(folder / name, 0, group)
    return folder


def http_status(address, port, path, timeout, scheme="HTTP"):
    """As the kubelet asks: it has no certificate, and checks none. None if there is no response."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    connection = (http.client.HTTPSConnection(address, port, timeout=timeout, context=context) if scheme == "HTTPS"
                  else http.client.HTTPConnection(address, port, timeout=timeout))
    try:
        connection.request("GET", path)
        return connection.getresponse().status
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


def read_compose_file(program, path, folder):
    """The project as Compose understands it, if the file and its secrets are in a checkout at `folder`."""
    copy = folder / "docs/deploy"
    (copy / "secrets").mkdir(0o700, parents=True)
    write_secrets(copy / "secrets", 0o644)
    for file in path.parent.glob("compose*.yaml"):
        shutil.copy(file, copy)
    return json.loads(output(program, "-f", copy / path.name, "config", "--format", "json"))


class Compose:
    def __init__(self, machine, project):
        self.machine, self.project, self.names = machine, project, list(project["services"])
        self.volumes = {name: machine.image.fill_volume(machine.new_folder()) for name in project["volumes"]}
        self.containers, self.ready = {}, set()

    def start(self, name):
        service = self.project["services"][name]
        assert service["read_only"] and "user" not in service and not service.get("entrypoint")
        mounts = [(self.volumes[volume["source"]], volume["target"], False) for volume in service["volumes"]]
        mounts += [(self.project["secrets"][it["source"]]["file"], it["target"], True) for it in service["secrets"]]
        # Docker gives out the lowest free address, so a container can get the old one of another.
        used = {it.address for it in self.containers.values() if it.network}
        address = min({f"{NETWORK}.{number}" for number in range(2, 10)} - used)
        arguments = service.get("command") or []
        self.containers[name] = Container(self.machine, service["environment"], mounts, arguments, address=address)
        self.machine.publish({name: it.address for name, it in self.containers.items() if it.network})

    def is_ready(self, name):
        kind, *command = self.project["services"][name]["healthcheck"]["test"]
        assert kind == "CMD"
        return self.containers[name].execute(command).returncode == 0

    def wait_until_ready(self, name):
        wait_until(f"{name} is healthy", lambda: self.is_ready(name))
        self.ready.add(name)

    def stop(self, name):
        self.ready.discard(name)
        # The default of `stop_grace_period`.
        self.containers[name].stop(10)

    def endpoints(self):
        """Where the first published port of each healthy container leads."""
        ports = {name: service["ports"][0]["target"] for name, service in self.project["services"].items()}
        return [(self.containers[name].address, ports[name]) for name in list(self.ready)]


def expand_variables(spec, pod, found):
    """Adds the variables of a container in this pod to `found`, and returns that."""
    fields = {"metadata.name": pod, "metadata.namespace": NAMESPACE}
    for variable in spec["env"]:
        found[variable["name"]] = (
            fields[variable["valueFrom"]["fieldRef"]["fieldPath"]] if "valueFrom" in variable
            else re.sub(r"\$\((\w+)\)", lambda reference: found[reference[1]], variable["value"]))
    return found


class Kubernetes:
    def __init__(self, machine, path):
        self.machine = machine
        self.objects = {(it["kind"], it["metadata"]["name"]): it for it in yaml.safe_load_all(path.read_text())}
        self.set = self.objects["StatefulSet", "holdfast"]["spec"]
        self.pod = self.set["template"]["spec"]
        [self.spec] = self.pod["containers"]
        self.names = [f"holdfast-{number}" for number in range(self.set["replicas"])]
        self.group = self.pod["securityContext"]["fsGroup"]
        [volume] = self.pod["volumes"]
        self.secrets = write_secrets(machine.new_folder(), volume["secret"]["defaultMode"], self.group)
        self.volumes, self.containers, self.ready = {}, {}, set()

    def selects_pods(self, labels):
        return labels.items() <= self.set["template"]["metadata"]["labels"].items()

    def service(self, name):
        service = self.objects["Service", name]["spec"]
        assert self.selects_pods(service["selector"])
        return service

    def port(self, name):
        return next(port["containerPort"] for port in self.spec["ports"] if port["name"] == name)

    def host(self, name):
        return f"{name}.{self.set['serviceName']}.{NAMESPACE}.svc"

    def environment(self, name):
        """The variables for each service that has an IP address, and those of the container."""
        found = {}
        for service in (name for kind, name in self.objects if kind == "Service"):
            if self.service(service).get("clusterIP") == "None":
                continue
            prefix, address, ports = service.upper().replace("-", "_"), f"{NETWORK}.1", self.service(service)["ports"]
            found |= {f"{prefix}_SERVICE_HOST": address, f"{prefix}_SERVICE_PORT": ports[0]["port"],
                      f"{prefix}_PORT": f"tcp://{address}:{ports[0]['port']}"}
            for port in ports:
                link = f"{prefix}_PORT_{port['port']}_TCP"
                found |= {f"{prefix}_SERVICE_PORT_{port['name'].upper()}": port["port"], f"{link}_PROTO": "tcp",
                          link: f"tcp://{address}:{port['port']}", f"{link}_PORT": port["port"],
                          f"{link}_ADDR": address}
        return expand_variables(self.spec, name, found)

    def new_volume(self):
        """A new ext4 file system after `fsGroup`."""
        folder = self.machine.new_folder()
        (folder / "lost+found").mkdir(0o700)
        os.chown(folder, 0, self.group)
        folder.chmod(0o2775)
        return folder

    def start(self, name):
        """DNS does not change before `update_dns`."""
        assert self.spec["securityContext"]["readOnlyRootFilesystem"] and "command" not in self.spec
        if name not in self.volumes:
            self.volumes[name] = self.new_volume()
        sources = {self.set["volumeClaimTemplates"][0]["metadata"]["name"]: self.volumes[name],
                   self.pod["volumes"][0]["name"]: self.secrets}
        mounts = [(sources[it["name"]], it["mountPath"], it.get("readOnly", False)) for it in self.spec["volumeMounts"]]
        user = (self.pod["securityContext"]["runAsUser"], self.pod["securityContext"]["runAsGroup"])
        arguments = self.spec.get("args", [])
        self.containers[name] = Container(self.machine, self.environment(name), mounts, arguments, user, self.group)
        return self.containers[name]

    def update_dns(self):
        service = self.service(self.set["serviceName"])
        assert service["clusterIP"] == "None"
        published = self.containers if service.get("publishNotReadyAddresses") else self.ready
        self.machine.publish({self.host(name): self.containers[name].address for name in published})

    def probe(self, name, kind):
        probe = self.spec[f"{kind}Probe"]
        request = probe["httpGet"]
        status = http_status(self.containers[name].address, self.port(request["port"]), request["path"],
                             probe["timeoutSeconds"], request.get("scheme", "HTTP"))
        return status is not None and 200 <= status < 400

    def wait_until_started(self, name):
        wait_until(f"{name} starts", lambda: self.probe(name, "startup"))

    def wait_until_ready(self, name):
        self.wait_until_started(name)
        wait_until(f"{name} is ready", lambda: self.probe(name, "readiness"))
        self.ready.add(name)

    def check_alive_but_unready(self, name):
        """For as many probes as the kubelet needs to restart a container, but with shorter pauses."""
        self.wait_until_started(name)
        wait_until(f"{name} is not ready", lambda: not self.probe(name, "readiness"))
        self.ready.discard(name)
        for _ in range(self.spec["livenessProbe"]["failureThreshold"]):
            time.sleep(0.5)
            assert self.probe(name, "liveness"), f"the kubelet would restart {name}"
            assert not self.probe(name, "readiness"), f"{name} is ready"

    def stop(self, name):
        self.ready.discard(name)
        container, start = self.containers[name], time.monotonic()
        assert container.execute(self.spec["lifecycle"]["preStop"]["exec"]["command"]).returncode == 0
        container.stop(self.pod["terminationGracePeriodSeconds"] - (time.monotonic() - start))

    def crash(self, name):
        self.ready.discard(name)
        self.containers[name].remove()

    def endpoints(self):
        port = self.port(self.service("holdfast")["ports"][0]["targetPort"])
        return [(self.containers[name].address, port) for name in list(self.ready)]
