"""Starts programs with Redisson."""

import select
import subprocess
from pathlib import Path

from lib.jvm import REDISSON, with_redisson
from lib.processes import bound

HERE = Path(__file__).resolve().parent
START_S = 90
VERSIONS = ("3.20.0", REDISSON)


def java(version=VERSIONS[-1]):
    return with_redisson(version)


class Steps:
    """Clients that run one step at a time. Use it with `with`."""

    def __init__(self, version, nodes, **properties):
        command = [*bound(*java(version)),
                   *(f"-D{name}={value}" for name, value in properties.items()), HERE / "programs" / "Steps.java",
                   *(str(node.sentinel_port) for node in nodes)]
        self.version = version
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()

    def run(self, step, when="at the start"):
        print(step, file=self.process.stdin, flush=True)
        has_ended = select.select([self.process.stdout], [], [], START_S)[0]
        result = self.process.stdout.readline() if has_ended else "it hangs"
        assert result == "ok\n", f"Redisson {self.version} {when}: {result}"
