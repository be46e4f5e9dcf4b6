"""Starts the programs that use Redisson and redis-rb."""

import contextlib
import subprocess
from pathlib import Path

from lib.downloads import install
from lib.jvm import OPTIONS, redisson_class_path
from lib.processes import running
from lib.waiting import LIMIT_S, wait_until

PROGRAMS = Path(__file__).resolve().parent / "programs"


class Programs(contextlib.ExitStack):
    """Each prints `ready`, runs until its input ends, and then prints its result."""

    def start(self, *command):
        process = self.enter_context(running(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        assert "ready\n" in iter(process.stdout.readline, "")
        return process

    def stop(self, process):
        output, _ = process.communicate(timeout=LIMIT_S)
        assert process.returncode == 0, output
        return output.splitlines()[-1]


class Redisson(Programs):
    def __init__(self, client):
        super().__init__()
        folder = client.folder("redisson")
        subprocess.run(["javac", "-cp", redisson_class_path(), "-d", folder, *PROGRAMS.glob("*.java")], check=True)
        self.java = ["java", *OPTIONS, "-cp", f"{redisson_class_path()}:{folder}"]
        self.file, self.counters, self.acknowledged = folder / "count", [], 0
        self.file.write_text("0")

    def hold(self, server, *leases_ms):
        return self.start(*self.java, "Holder", f"redis://{server.address}", *leases_ms)

    def count(self, mode, address):
        self.counters.append(self.start(*self.java, f"-Dmode={mode}", "Counter", f"redis://{address}", "", self.file))
        return self.counters[-1]

    def stop(self, process):
        result = super().stop(process)
        if process in self.counters:
            self.counters.remove(process)
            self.acknowledged += int(result)
        return result

    def wait_for_updates(self):
        goal = int(self.file.read_text()) + 30
        wait_until("the counters make updates", lambda: int(self.file.read_text()) >= goal)

    def check_count(self):
        for process in list(self.counters):
            self.stop(process)
        print(self.acknowledged, "updates")
        assert int(self.file.read_text()) == self.acknowledged


def ruby_with_redis(client):
    """The command that runs a Ruby program with redis-rb 5. Debian 12 has only version 4, which waits five seconds."""
    install("ruby")
    folder = client.debian_13("ruby-redis", "ruby-redis-client", "ruby-connection-pool")
    paths = [*folder.glob("usr/share/**/gems/*/lib"), *folder.glob("usr/lib/ruby/*")]
    return ["ruby", *(f"-I{path}" for path in paths)]
