"""Runs the examples in the manual: the code blocks marked `sh`, `console`, `python`, `js`, `go`, `java` and `yaml`, in
their order. Blocks marked `text` do not run. Other suites run the blocks with a title, and the pages in `EXCERPTS`.

The examples use their ports in a network namespace of their own, where the machines 10.0.0.x become 127.0.0.x.
`shell.sh` changes how some commands run, so that they end.
"""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from lib import ROOT, crashes, evidence
from lib.harness import Client
from lib.jvm import OPTIONS, redisson_class_path
from lib.network import isolate
from lib.packages import SOURCES, packages
from lib.prometheus import RULES

HERE = Path(__file__).resolve().parent
# The examples of these pages are parts of programs, which the suites `libraries`, `recipes` and `spring` run.
EXCERPTS = {"docs/guides/languages.md", "docs/guides/spring.md"}
GUIDES = ["README.md", "clients/README.md", "lua/README.md",
    *sorted({str(path.relative_to(ROOT)) for path in ROOT.glob("docs/**/*.md")} - EXCERPTS),
    *(f"clients/{language}/README.md" for language in ("python", "go", "node"))]
# Users read these pages before they have built anything.
FIRST_PAGES = {"README.md", "docs/start.md"}
JAVA = """
import java.util.concurrent.*;
import org.redisson.*;
import org.redisson.api.*;
import org.redisson.config.*;

class Example {
    public static void main(String[] arguments) throws Exception {
        %s
    }
}
"""
GO = """package main

import (
	"context"
	"fmt"
	"log"

	"holdfast"
)

func main() {
	ctx := context.Background()
%s}
"""
# A module that uses clients/go.
GO_MODULE = ROOT / "redis-tests" / "libraries" / "drivers" / "go"
# What a guide expects on the reader's machine.
BEFORE = {
    "docs/operating/migration.md": """
        mkdir copy-of-redis && redis-server --appendonly yes --dir copy-of-redis && redis-cli SET lock token PX 600000
        redis-cli SAVE && stop && mkdir data && holdfast --dir data && stop""",
    "docs/operating/backup.md": """
        mkdir data && holdfast --dir data && redis-cli LOCK orders:42 worker-a PX 600000
        openssl rand -hex 32 > password && openssl rand -hex 32 > cluster-secret""",
}
CLUSTER = "holdfast --dir $(mktemp -d node.XXXXXX) --cluster-nodes $MACHINES"
# The server with which each section of a guide begins, if it is not `holdfast`.
SERVER = {
    "docs/guides/agent.md": CLUSTER,
    "docs/operating/backup.md": "holdfast --dir data",
    "docs/operating/cluster.md": CLUSTER,
    "docs/guides/redis-clients.md": CLUSTER,
}
# What has happened before a section begins.
EVENTS = {"Replace a node that has lost its files": "lose_files 3", "Renew a certificate": "start_production"}


def sections(guide: str) -> Iterator[tuple[str, list[tuple[str, str]]]]:
    """The title of each section, and its code blocks that must run, as (language, text)."""
    page = (ROOT / guide).read_text().replace("10.0.0.", "127.0.0.")
    for section in re.split(r"^## ", page, flags=re.MULTILINE):
        blocks = re.findall(r"^```([^\n]*)\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
        yield section.partition("\n")[0], [(mark, text) for mark, text in blocks if mark.isalnum() and mark != "text"]


# This guide continues with the files that the reader has made on the admin host. redis-tests/install runs the rest.
BEFORE["docs/operating/security.md"] = "".join(
    text for _, blocks in sections("docs/operating/production.md") for _, text in blocks)


class Reader:
    """Follows one guide, in a directory that looks like the top directory."""

    prelude = f". {HERE}/shell.sh"

    def __init__(self, client, guide, python, node, jar, promtool):
        self.client, self.guide, self.interpreter, self.jar, self.promtool = client, guide, python, jar, promtool
        self.folder = client.folder(guide.replace("/", "-"))
        for entry in ROOT.iterdir():
            if entry.name not in ("target", "appendonlydir", "holdfast.lock"):
                (self.folder / entry.name).symlink_to(entry)
        (self.folder / "node_modules").symlink_to(node / "node_modules")

    def begin_section(self, title):
        """Each section starts with a new, empty server."""
        self.shell(f"start_over\n{SERVER.get(self.guide, 'holdfast')}\n{EVENTS.get(title, '')}")

    def follow(self):
        try:
            self.shell(BEFORE.get(self.guide, ""))
            for title, blocks in sections(self.guide):
                if blocks:
                    self.begin_section(title)
                for language, text in blocks:
                    with self.client.check(f"{self.guide}: {title}: {text.splitlines()[0]}"):
                        getattr(self, language)(text)
        finally:
            self.shell("stop")
            for log in self.folder.glob("*.log"):
                evidence.keep_log(log.stem, log)
                crashes.watch(log.stem, log)

    def run(self, *command):
        done = subprocess.run([str(word) for word in command], cwd=self.folder, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, stdin=subprocess.DEVNULL, text=True, timeout=60, check=False)
        assert done.returncode == 0, f"status {done.returncode}: {done.stdout}"
        return done.stdout

    def shell(self, text):
        return self.run("bash", "-e", "-c", f"{self.prelude}\n{text}")

    sh = shell

    def console(self, text):
        """Commands after `$ `, each followed by its output. Fencing tokens, which contain the time, may differ."""
        for command, expected in re.findall(r"^\$ (.*)\n((?:[^$].*\n)*)", text, re.MULTILINE):
            output = self.shell(command)
            same = [re.sub(r"\b\d{16}\b", "TOKEN", text) for text in (output, expected)]
            assert same[0] == same[1], f"{command}: {output!r}, not {expected!r}"

    def python(self, text):
        self.run(self.interpreter, "-c", text)

    def js(self, text):
        (self.folder / "example.mjs").write_text(text)
        self.run("node", "example.mjs")

    def go(self, text):
        program = self.folder / "go-example"
        program.mkdir(exist_ok=True)
        for name in ("go.mod", "go.sum"):
            shutil.copy(GO_MODULE / name, program)
        self.run("go", "-C", program, "mod", "edit", f"-replace=holdfast={SOURCES / 'go'}")
        (program / "main.go").write_text(GO % text)
        status, out = self.client.go(program, "run", ".")
        assert status == 0, f"status {status}: {out}"

    def yaml(self, text):
        """A configuration of Prometheus, with the alert rules next to it."""
        (self.folder / "prometheus.yml").write_text(text)
        shutil.copy(RULES, self.folder)
        self.run(self.promtool, "check", "config", "prometheus.yml")

    def java(self, text):
        (self.folder / "Example.java").write_text(JAVA % text)
        self.run("java", *OPTIONS, "-cp", self.jar, "Example.java")


class Newcomer(Reader):
    """Follows a page from top to bottom in a fresh clone: no server runs and nothing is installed, unless the page
    says so."""

    prelude = f"{Reader.prelude}\nforget_installation"

    def begin_section(self, title):
        """What the earlier sections have started keeps running."""


@pytest.fixture(scope="module")
def tools():
    client = Client("guides")
    # Fills the cache of the compiler, as there is no network later.
    status, out = client.go(GO_MODULE, "build", "-o", os.devnull, ".")
    assert status == 0, out
    return (packages.python(), packages.node_project(), redisson_class_path(),
            client.debian("prometheus").with_name("promtool"))


@pytest.mark.gate
@pytest.mark.forked
@pytest.mark.parametrize("guide", [guide for guide in GUIDES if any(blocks for _, blocks in sections(guide))])
def test_examples(client, tools, guide):
    isolate()
    reader = Newcomer if guide in FIRST_PAGES else Reader
    reader(client, guide, *tools).follow()
