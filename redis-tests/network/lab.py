"""Three hosts and a client, with slow links and slow disks.

Each has a new network namespace whose only link is a TUN device, so no packet leaves the lab. The thread that makes
the lab moves to the namespace of the client, and stays there. Files are in memory, and `lab.c` delays each sync.
"""

import contextlib
import ctypes
import fcntl
import itertools
import mmap
import os
import struct
import subprocess
import tempfile
import time
from pathlib import Path

from lib.processes import running
from lib.server import ServerProcess

NODES, CLIENT, HOSTS = range(3), 3, 4
NEW_NETWORK, SET_TUN, BARE_PACKETS = 0x40000000, 0x400454CA, 0x1001
libc = ctypes.CDLL(None, use_errno=True)


class Control(ctypes.Structure):
    _fields_ = (("delay", ctypes.c_double * HOSTS * HOSTS), ("sync", ctypes.c_double * HOSTS),
                ("stalled_until", ctypes.c_double * HOSTS), ("silent_until", ctypes.c_double))


def address(host):
    return f"10.77.0.{host + 1}"


def check(result):
    if result:
        raise OSError(f"cannot use network namespaces: {os.strerror(ctypes.get_errno())}")


class Guest(ServerProcess):
    """A server on a host of the lab. It gets no default options, because it may be etcd."""

    def arguments(self):
        return []


class Lab(contextlib.ExitStack):
    """Use it with `with`. At first, links have no delay, and each sync takes 1 ms."""

    def __init__(self):
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm")))
        program = Path(self.enter_context(tempfile.TemporaryDirectory()), "lab")
        subprocess.run(["cc", "-O", "-Wall", "-Wextra", "-o", program, Path(__file__).with_suffix(".c")], check=True)
        with open(self.folder / "control", "w+b") as file:
            file.truncate(mmap.PAGESIZE)
            self.control = Control.from_buffer(mmap.mmap(file.fileno(), 0))
        self.command, self.namespaces = [program, file.name], []
        devices = [self.add_host(host) for host in range(HOSTS)]
        self.enter_context(running([*self.command, "wire", *devices], pass_fds=devices))
        self.set_sync(NODES, 1)

    def add_host(self, host):
        check(libc.unshare(NEW_NETWORK))
        self.namespaces.append(self.open("/proc/thread-self/ns/net", os.O_RDONLY))
        device = self.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(device, SET_TUN, struct.pack("16sH22x", b"lab", BARE_PACKETS))
        steps = f"link set lo up\naddr add {address(host)}/28 dev lab\nlink set lab txqueuelen 10000 up\n"
        subprocess.run(["ip", "-batch", "-"], input=steps, text=True, check=True)
        return device

    def open(self, path, flags):
        descriptor = os.open(path, flags)
        self.callback(os.close, descriptor)
        return descriptor

    @contextlib.contextmanager
    def on(self, host):
        """New sockets and processes of this thread belong to the host meanwhile."""
        check(libc.setns(self.namespaces[host], NEW_NETWORK))
        try:
            yield
        finally:
            check(libc.setns(self.namespaces[CLIENT], NEW_NETWORK))

    def spawn(self, host, binary, *options):
        guest = Guest(self.folder, address(host), "")
        guest.binary, guest.wrapper, guest.log_file = binary, [*self.command, "disk", host], self.folder / f"{host}.log"
        with self.on(host):
            guest.spawn(*options)
        self.callback(guest.kill)
        return guest.process

    def set_round_trip(self, ms, near=()):
        """Between all hosts, except between those that are `near` each other."""
        for one, other in itertools.permutations(range(HOSTS), 2):
            self.control.delay[one][other] = 0 if one in near and other in near else ms / 2000

    def set_sync(self, nodes, ms):
        for node in nodes:
            self.control.sync[node] = ms / 1000

    def stall_disks(self, nodes, seconds):
        for node in nodes:
            self.control.stalled_until[node] = time.monotonic() + seconds

    def drop_packets(self, seconds):
        self.control.silent_until = time.monotonic() + seconds
