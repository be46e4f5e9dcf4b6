"""Keeps the test Kubernetes apart from the host.

Everything runs in new network, mount, pid, UTS and IPC namespaces, with no link to the network of the host, and in a
cgroup below that of the caller. The *hub* has the control plane and DNS, and routes between the machines. Its pid
namespace contains those of the machines, so its end removes all processes, mounts and links.
"""

import contextlib
import hashlib
import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

from kubernetes.packages import HELM, HOME, PROGRAMS
from lib.downloads import Missing
from lib.image import output
from lib.waiting import wait_until

RUN = HOME / "run"
GROUP = "holdfast-kube-" + hashlib.sha256(bytes(HOME)).hexdigest()[:8]
ENVIRONMENT = {"PATH": f"{PROGRAMS}/bin:{HELM}/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": str(RUN),
               "KUBECONFIG": str(RUN / "kubeconfig")}


def cgroups():
    """{controllers: the directory of this Kubernetes}"""
    return json.loads((RUN / "cgroups.json").read_text())


def make_cgroup(name):
    """Returns a function with which a child enters the new cgroup."""
    groups = [Path(root, name) for root in cgroups().values()]
    for level in (level for group in groups for level in (group.parent, group) if not level.exists()):
        level.mkdir()
        for file in ("cpuset.cpus", "cpuset.mems"):
            if (level / file).exists():
                (level / file).write_text((level.parent / file).read_text())
    return lambda: [(group / "cgroup.procs").write_text("0") for group in groups]


def spawn(name, group, *command):
    with open(RUN / f"{name}.log", "a") as log:
        return subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                env=ENVIRONMENT, start_new_session=True,
                                preexec_fn=make_cgroup(group)).pid  # noqa: PLW1509 (the suite has no threads)


def status(pid):
    """The state of a process and the time of its start, which tells it from a later process with the same id."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return fields[0], fields[19]


def first_process(name):
    """The pid, on the host, of process 1 of the hub or of a machine. None if it does not run."""
    with contextlib.suppress(OSError):
        pid, started = (RUN / f"{name}.pid").read_text().split()
        state, start = status(pid)
        if start == started and state != "Z":
            return int(pid)
    return None


def boot(name, *command):
    """Runs a command that makes a pid namespace, and notes the first process of that."""
    parent = spawn(name, name, *command)

    def find():
        pid = parent
        while children := Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            pid = children[0]
            if re.search(r"^NSpid:.*\t1$", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE):
                return pid
        return None

    pid = wait_until(f"{name} starts", find)
    (RUN / f"{name}.pid").write_text(f"{pid} {status(pid)[1]}")


def inside(name, *namespaces):
    if not (pid := first_process(name)):
        raise Missing(f"{name} does not run")
    return ["nsenter", "-t", str(pid), *namespaces]


def on_hub(script):
    return output(*inside("hub", "-n", "-m", "-p"), "sh", "-ec", script, env=ENVIRONMENT)


def start_hub():
    groups = {}
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if controllers:
            groups[controllers] = f"/sys/fs/cgroup/{controllers.removeprefix('name=')}{path.rstrip('/')}/{GROUP}"
    if os.geteuid() != 0 or "memory" not in groups:
        raise Missing("root and cgroup v1 are needed")
    RUN.mkdir(mode=0o700)
    (RUN / "cgroups.json").write_text(json.dumps(groups))
    make_cgroup("hub")
    Path(groups["memory"], "memory.limit_in_bytes").write_text("8G")
    # By default, the whole Kubernetes would get as much time on a busy host as one process.
    for controllers, group in groups.items():
        if "cpu" in controllers.split(","):
            Path(group, "cpu.shares").write_text(str(4 * 1024))
    boot("hub", "unshare", "--net", "--mount", "--pid", "--uts", "--ipc", "--fork", "--mount-proc",
         "bash", "-c", "while :; do sleep 3600 & wait; done")
    wait_until("the hub has its mounts", lambda: output(*inside("hub", "-m"), "cat", "/proc/1/comm") == "bash\n")


def remove_all():
    if not (RUN / "cgroups.json").exists():
        return
    if hub := first_process("hub"):
        os.kill(hub, signal.SIGKILL)

    def remove_cgroups():
        for root in cgroups().values():
            for group, _, _ in os.walk(root, topdown=False):
                with contextlib.suppress(OSError):
                    os.rmdir(group)
        return not any(map(os.path.exists, cgroups().values()))

    wait_until("all processes have ended", remove_cgroups, 120, 0.5)
    shutil.rmtree(RUN)
