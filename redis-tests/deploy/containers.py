"""Imitates a container engine. A container has its own namespaces for the network, mounts and processes, no
capabilities, and the files of a built image as its read-only root."""

import ctypes
import os
import re
import shlex
import signal
import subprocess
import tempfile
from pathlib import Path

from lib import crashes, evidence
from lib.image import output
from lib.nodes import ip
from lib.waiting import wait_until

NEW_MOUNTS, NEW_NETWORK = 0x20000, 0x40000000
NETWORK = "10.78.0"


class Machine:
    """Moves this process into a network of its own, to which the containers connect. One hosts file is their DNS, and
    that of this process. At the end of `with`, all containers end."""

    def __init__(self, folder, image):
        self.folder, self.image, self.containers = folder, image, []
        self.addresses = (f"{NETWORK}.{number}" for number in range(10, 255))
        if ctypes.CDLL(None, use_errno=True).unshare(NEW_MOUNTS | NEW_NETWORK) != 0:
            raise OSError(ctypes.get_errno(), "no namespaces")
        self.hosts = folder / "hosts"
        self.hosts.touch(0o644)
        self.publish({})
        (folder / "nsswitch.conf").write_text("hosts: files\n")
        os.makedirs("/run/netns", exist_ok=True)
        output("mount", "--make-rprivate", "/")
        output("mount", "-t", "tmpfs", "none", "/run/netns")
        for name in ("hosts", "nsswitch.conf"):
            output("mount", "--bind", folder / name, f"/etc/{name}")
        for command in ("link set lo up", "link add bridge0 address 02:00:00:00:00:01 type bridge",
                        f"addr add {NETWORK}.1/24 dev bridge0", "link set bridge0 up"):
            ip(command)

    def publish(self, addresses):
        """Replaces all names. The file stays mounted, and is never empty."""
        text = "127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in addresses.items())
        with self.hosts.open("r+") as file:
            file.write(text.ljust(2000, "\n"))

    def new_folder(self):
        folder = Path(tempfile.mkdtemp(dir=self.folder))
        folder.chmod(0o755)
        return folder

    def __enter__(self):
        return self

    def __exit__(self, *_):
        while self.containers:
            self.containers.pop().remove()
        self.publish({})


class Container:
    """A running container with a new IP address, unless `address` is given. `mounts` are (path on this machine, path
    inside, is read-only). `image` replaces that of the machine."""

    def __init__(self, machine, environment, mounts, arguments=(), address=None, image=None):
        image = image or machine.image
        self.address = address or next(machine.addresses)
        self.environment = {**image.environment, **environment}
        self.user = image.user
        number = int(self.address.rpartition(".")[2])
        self.network = f"net{number}"
        for command in ("netns add {0}", "link add {0} type veth peer name eth0 address {2} netns {0}",
                        "link set {0} master bridge0 up", "-n {0} link set lo up", "-n {0} addr add {1}/24 dev eth0",
                        "-n {0} link set eth0 up"):
            ip(command.format(self.network, self.address, f"02:00:00:00:00:{number:02x}"))
        root, points = machine.new_folder(), machine.new_folder()
        mounts = [("/dev/null", "/dev/null", False), ("/etc/hosts", "/etc/hosts", True),
                  ("/etc/nsswitch.conf", "/etc/nsswitch.conf", True), *mounts]
        for source, target, _ in mounts:
            point = points / target.lstrip("/")
            point.parent.mkdir(parents=True, exist_ok=True)
            point.mkdir(exist_ok=True) if Path(source).is_dir() else point.touch()
        # Only the container has these mounts, so the removal of its root deletes no other file.
        script = [["mount", "-t", "overlay", "-o", f"lowerdir={points}:{image.root}", "overlay", str(root)]]
        script += [["mount", "--bind", "-o", "ro" if is_read_only else "rw", str(source), f"{root}{target}"]
                   for source, target, is_read_only in mounts]
        script.append(["exec", "unshare", "--pid", "--kill-child", f"--root={root}", f"--wd={image.directory}",
                       "--mount-proc", *self.as_user([*image.entrypoint, *arguments])])
        self.log_file = machine.new_folder() / "log"
        with self.log_file.open("wb") as log:
            self.process = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", "nsenter", f"--net=/run/netns/{self.network}", "unshare", "--mount",
                 "sh", "-ec", "\n".join(map(shlex.join, script))], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        evidence.keep_log(f"container {self.address}", self.log_file)
        crashes.watch(f"container {self.address}", self.log_file, self.process)
        machine.containers.append(self)

    def as_user(self, command):
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        return ["/usr/bin/setpriv", f"--reuid={self.user[0]}", f"--regid={self.user[1]}", "--clear-groups",
                "--no-new-privs", "--bounding-set=-all", "--pdeathsig=KILL", "/usr/bin/env", "-i", *variables, *command]

    @property
    def pid(self):
        """The process that has the id 1 in the container."""
        wait_until("the server starts", lambda: re.search("just started|Ready to", self.log()) or not self.runs())
        assert self.runs(), self.log()
        return int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())

    def runs(self):
        return self.process.poll() is None

    def log(self):
        return self.log_file.read_text(errors="replace")

    def inside(self, command):
        enter = ["nsenter", f"--target={self.pid}", "--mount", "--net", "--pid", "--root", "--wd"]
        return [*enter, *self.as_user(command)]

    def execute(self, command):
        """Like `docker exec`."""
        return subprocess.run(self.inside(command), capture_output=True, text=True, timeout=60, check=False)

    def stop(self, grace_s):
        """Like `docker stop`, but the server must end by itself."""
        os.kill(self.pid, signal.SIGTERM)
        assert self.process.wait(grace_s) == 0, self.log()
        self.remove()

    def remove(self):
        """As if the machine had failed: the address disappears before the process."""
        if self.network:
            ip(f"link del {self.network}")
            if self.runs():
                pid = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text()
                os.kill(int(pid or self.process.pid), signal.SIGKILL)
            self.process.wait()
            ip(f"netns del {self.network}")
            self.network = None
