"""A cluster whose machines have slow disks, and lose their power at a chosen sync. Needs Linux and a C compiler.

`kill -9` keeps what a process has written. Here disk.c copies what each sync covers, and after a power failure a node
gets only these copies, or also a random part of the other sectors and names. Its clock goes back an hour each time.
"""

import contextlib
import ctypes
import mmap
import os
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from lib.nodes import Node
from lib.processes import free_port
from lib.resp import Connection, ErrorReply
from lib.waiting import wait_until

MACHINES = 8
SECTOR, PIECE = 512, 1 << 18


class Control(ctypes.Structure):
    """As in disk.c. `watched`, `armed` and `victims` have a bit for each machine; see `Rack.arm`. With `is_steady`,
    each sync takes exactly `sync_s`. Syncs of paths that match `ignored` store nothing."""

    _fields_ = (
        *[(name, ctypes.c_double * MACHINES) for name in ("sync_s", "stalled_until_s")],
        *[(name, ctypes.c_int * MACHINES) for name in ("pids", "is_dark")],
        *[(name, ctypes.c_int) for name in ("is_steady", "watched", "armed", "victims", "syncs_left", "cuts_after")],
        *[(name, ctypes.c_char * 32) for name in ("first", "counted", "ignored")],
        ("cut_at", ctypes.c_char * 96),
    )


class Machine(Node):
    def __init__(self, rack, number):
        super().__init__(rack.data / f"dir-{number}", "127.0.0.1", free_port())
        self.rack, self.number, self.boots, self.http_port = rack, number, 0, free_port()
        self.durable, self.log_file = rack.data / f"durable-{number}", rack.data / f"log-{number}"
        self.durable.mkdir()
        self.options = ["--masterauth", "secret", "--http-port", self.http_port, *rack.options]
        self.set_sync_ms(1)

    def __repr__(self):
        return str(self.number)

    def set_sync_ms(self, ms):
        self.rack.control.sync_s[self.number] = ms / 1000

    def stall_disk(self, ms):
        self.rack.control.stalled_until_s[self.number] = time.monotonic() + ms / 1000

    def is_dark(self):
        return self.rack.control.is_dark[self.number]

    def is_on(self):
        return self.process is not None and not self.is_dark()

    def boot(self):
        self.rack.control.is_dark[self.number] = False
        self.stall_disk(0)
        self.environment = {
            "LD_PRELOAD": str(self.rack.library), "RACK_CONTROL": str(self.rack.data / "control"),
            "RACK_MACHINE": str(self.number), "RACK_DURABLE": str(self.durable),
            "RACK_CLOCK_BACK_S": str(3600 * self.boots),
        }
        self.start([node for node in self.rack.machines if node is self or node in self.rack.members])
        self.rack.control.pids[self.number] = self.process.pid

    def runs(self):
        if super().runs():
            return True
        # Another process may get this id.
        self.rack.control.pids[self.number] = 0
        return False

    def darken(self):
        self.rack.control.is_dark[self.number] = True
        if self.runs():
            self.process.send_signal(signal.SIGSTOP)

    def end(self):
        self.rack.control.pids[self.number] = 0
        if self.process:
            self.kill()
        self.process = None

    def wipe(self):
        self.end()
        self.lose_files()

    def attempt(self, *words, port=None, seconds=3):
        """The reply; None after an error."""
        with contextlib.suppress(OSError, ErrorReply), Connection(port or self.port, self.host, seconds) as connection:
            return connection.ask(*words)
        return None

    def is_ready(self):
        with contextlib.suppress(OSError), Connection(self.http_port, self.host, 3) as connection:
            connection.socket.sendall(b"GET /readyz HTTP/1.0\r\nHost: localhost\r\n\r\n")
            return b" 200 " in connection.file.readline()
        return False

    def lose_unsynced(self, keeps_some):
        """`keeps_some` is a function that decides for each sector or name that was not synced."""
        self.boots += 1
        kept = self.restore_folder(self.directory, keeps_some)
        for copy in self.durable.iterdir():
            if copy not in kept:
                copy.unlink()

    def copy_of(self, inode):
        return self.durable / str(inode)

    def restore_folder(self, folder, keeps_some):
        """Makes the folder and its copies equal. Returns these copies."""
        listing = self.copy_of(folder.stat().st_ino)
        lines = listing.read_text().splitlines() if listing.exists() else []
        synced = {name: (int(inode), kind == "1") for name, inode, kind in map(str.split, lines)}
        present = {entry.name: (entry.inode(), entry.is_dir()) for entry in os.scandir(folder)}
        chosen = {name: (present if keeps_some() else synced).get(name) for name in sorted({*synced, *present})}
        chosen = {name: entry for name, entry in chosen.items() if entry}
        # A file may have another name now, or none.
        for name, (inode, is_folder) in present.items():
            if not is_folder:
                (folder / name).replace(folder / f".{inode}")
            elif name not in chosen:
                shutil.rmtree(folder / name)
        kept, restored = {listing}, set()
        for name, (inode, is_folder) in chosen.items():
            if is_folder:
                kept |= self.restore_folder(folder / name, keeps_some)
                continue
            file = folder / f".{inode}"
            if inode not in restored:
                restored.add(inode)
                restore_file(file, self.copy_of(inode), keeps_some if file.exists() else lambda: False)
                kept.add(self.copy_of(inode).replace(self.copy_of(file.stat().st_ino)))
            os.link(file, folder / name)
        for file in list(folder.glob(".*")):
            file.unlink()
        listing.write_text("".join(f"{it.name} {it.inode()} {int(it.is_dir())}\n" for it in os.scandir(folder)))
        return kept


def restore_file(path, copy, keeps_some):
    """Makes both equal."""
    written, durable = (os.open(name, os.O_RDWR | os.O_CREAT) for name in (path, copy))
    size = os.fstat(written if keeps_some() else durable).st_size
    for file in (written, durable):
        os.ftruncate(file, size)
    for start in range(0, size, PIECE):
        new, old = os.pread(written, PIECE, start), os.pread(durable, PIECE, start)
        for at in range(0, len(new) if new != old else 0, SECTOR):
            if new[at:at + SECTOR] != old[at:at + SECTOR]:
                file, content = (durable, new) if keeps_some() else (written, old)
                os.pwrite(file, content[at:at + SECTOR], start + at)
    os.close(written)
    os.close(durable)


class Rack:
    """`size` members and one spare machine, of which none runs yet. Use it with `with`."""

    def __init__(self, folder, chance, size=3, options=()):
        # /dev/shm may forbid programs.
        self.library, self.chance, self.options, self.cuts = Path(folder, "disk.so"), chance, options, 0
        source = Path(__file__).with_name("disk.c")
        subprocess.run(["cc", "-O1", "-Wall", "-Werror", "-shared", "-fPIC", "-o", self.library, source], check=True)
        self.data = Path(tempfile.mkdtemp(prefix="holdfast-rack-", dir="/dev/shm"))
        with (self.data / "control").open("w+b") as file:
            file.truncate(ctypes.sizeof(Control))
            self.control = Control.from_buffer(mmap.mmap(file.fileno(), 0))
        self.machines = [Machine(self, number) for number in range(size + 1)]
        self.members = self.machines[:size]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in self.machines:
            node.end()
        shutil.rmtree(self.data)

    def others(self, node):
        return [other for other in self.members if other is not node]

    def arm(self, watched, victims, first, counted, nth):
        """Once a watched node has synced a path like `first`, the victims lose their power at the nth sync of a path
        like `counted`."""
        control = self.control
        control.first, control.counted, control.cut_at = first.encode(), counted.encode(), b""
        control.armed, control.syncs_left, control.cuts_after = 0, nth, self.chance.random() < 0.3
        control.victims, control.watched = (sum(1 << node.number for node in nodes) for nodes in (victims, watched))

    def await_cut(self, seconds):
        """Cuts the power of the victims after this time at the latest. Returns when that was."""
        end = time.monotonic() + seconds
        while not self.control.cut_at and time.monotonic() < end:
            time.sleep(0.005)
        self.control.watched = self.control.armed = 0
        for node in self.machines:
            if self.control.victims >> node.number & 1:
                node.darken()
        return self.control.cut_at.decode() or "by the timer"

    def cut(self, nodes, is_torn=False):
        """Ends these nodes, and removes what they had not synced; if `is_torn`, only a part of that."""
        for node in nodes:
            node.darken()
        for node in nodes:
            node.end()
            node.lose_unsynced(lambda: is_torn and self.chance.random() < 0.5)
        self.cuts += len(nodes)

    def wait_until(self, what, condition, may_end=None):
        """Fails at once if a node ends by itself."""
        def check():
            for node in self.machines:
                assert not node.is_on() or node.runs() or node is may_end, f"node {node} has ended"
            return condition()

        return wait_until(what, check, pause_s=0.05)

    def leader(self, may_end=None):
        def serves(node):
            return node.is_on() and node.leads() and node.attempt("SET", "ping", 1)

        return self.wait_until("a node leads", lambda: next(filter(serves, self.machines), None), may_end)

    def voters(self, asked):
        """The id of each machine that votes."""
        lines = [line.split() for line in asked.manage("CLUSTER", "NODES").decode().splitlines()]
        ids = {words[1].partition("@")[0]: words[0] for words in lines if "learner" not in words[2]}
        return {node: ids[node.address] for node in self.machines if node.address in ids}

    def heal(self):
        """Starts all members, and returns the leader once they have caught up."""
        for node in self.members:
            if not node.is_on():
                node.boot()
        self.wait_until("all nodes have caught up", lambda: all(node.is_ready() for node in self.members))
        return self.leader()

    def boot_empty(self, node):
        """Starts a node that is to become a member."""
        node.wipe()
        self.members = [each for each in self.machines if each is node or each in self.members]
        node.boot()
        self.wait_until("the new node answers", lambda: node.manage("PING"))
