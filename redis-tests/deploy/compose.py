"""Imitates what Compose does with the fields of its files."""

import http.client
import json
import shutil
import ssl

from deploy.containers import NETWORK, Container
from lib.image import output
from lib.waiting import wait_until

SECRETS = {"password": "password-of-the-test", "cluster-secret": "secret-of-the-test"}


def write_secrets(folder):
    """With a line end, as `openssl rand -hex 32 > FILE` writes them."""
    for name, secret in SECRETS.items():
        (folder / name).write_text(f"{secret}\n")
        (folder / name).chmod(0o644)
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
    write_secrets(copy / "secrets")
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
