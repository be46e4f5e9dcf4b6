"""Runs `holdfast audit`, and reads its report."""

import contextlib
import json
import signal
import subprocess

from lib import BINARY, ROOT
from lib.processes import running
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until

CUT_OFF = 69
PIPES = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}


def start_server(kind, *options):
    """`kind` is holdfast, redis-7.0 (Debian's), or a name and a version from conda-forge."""
    binary = {"holdfast": BINARY, "redis-7.0": "redis-server"}.get(kind)
    if not binary:
        name, version = kind.split("-")
        folder = subprocess.check_output([ROOT / "redis-tests" / "conda-server", name, version], text=True)
        binary = f"{folder.strip()}/{name}-server"
    return Server("--bind", "127.0.0.1", *options, binary=binary)


def run(*arguments, **options):
    return subprocess.run([BINARY, "audit", *arguments], timeout=LIMIT_S, check=False, **PIPES, **options)


class Audit:
    def __init__(self, server, process):
        self.server, self.process = server, process

    def finish(self):
        """Lets the server close the connection after its last line, so that the report covers all traffic."""
        def monitor():
            clients = self.server.ask("CLIENT", "LIST").decode().splitlines()
            return next(client for client in clients if " flags=O" in client)

        wait_until("the server has sent all lines", lambda: " obl=0 oll=0 " in monitor())
        self.server.ask("CLIENT", "KILL", "ID", monitor().split()[0].removeprefix("id="))
        return self.report(CUT_OFF)

    def interrupt(self, number=signal.SIGINT):
        self.process.send_signal(number)
        return self.report(128 + number)

    def report(self, code):
        """`code` is the exit code of an audit that has no certain finding."""
        output, errors = self.process.communicate(timeout=LIMIT_S)
        assert output, errors
        report = json.loads(output)
        assert self.process.returncode == (1 if report["certain"] else code)
        return report


@contextlib.contextmanager
def watching(server, url=None):
    """Yields an audit that is connected."""
    # A background job of a shell ignores SIGINT.
    command = ["env", "--default-signal", BINARY, "audit", "--json", "--duration", "10m"]
    with running([*command, "--url", url or server.address], **PIPES) as process:
        assert "MONITOR slows the server" in process.stderr.readline()
        assert "watching" in process.stderr.readline()
        yield Audit(server, process)


def guide_table(heading):
    """The rows of the guide's table whose first column has this heading, by their first cells."""
    section = (ROOT / "docs/guides/audit.md").read_text().partition(f"\n| {heading} |")[2].partition("\n\n")[0]
    return {name: cells for name, *cells in (line.strip("| ").split(" | ") for line in section.splitlines()[2:])}


def findings(report, certainty=None):
    found = [finding for lock in report["locks"] for finding in lock["findings"]]
    return {finding["id"] for finding in found if certainty in (None, finding["certainty"])}


def warnings(report):
    return {warning["id"] for warning in report["warnings"]}
