"""Builds the programs in ../libraries, each with a library of this checkout and with the usual one of its language."""

import re
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from lib import ROOT
from lib.downloads import Downloads
from lib.jvm import REDISSON, redisson_class_path
from lib.packages import packages
from libraries.languages import java, node

SOURCES = ROOT / "benches" / "libraries"
REDIS_SEMAPHORE = "6.0.0"

type Command = list[str | Path]


@dataclass(frozen=True)
class Pair:
    """The commands of both sides, without the name of the side."""

    language: str
    usual_name: str
    usual_version: str
    holdfast: Command
    usual: Command
    warm_up_seconds: float = 1


def pinned_version(name: str, manifest: Path) -> str:
    return str(re.findall(rf"{name}\D+([\d.]+)", manifest.read_text())[0])


def build_python(_: Downloads) -> list[Pair]:
    python, source = packages.python(), SOURCES / "cycles.py"
    version = subprocess.check_output([python, "-c", "import redis; print(redis.__version__)"], text=True).strip()
    return [Pair(f"Python, {style}", "redis-py", version, [python, source, style], [python, source, style])
            for style in ("threads", "asyncio")]


def build_node(downloads: Downloads) -> list[Pair]:
    """Both use ioredis, because redis-semaphore has no other client."""
    ioredis = node.PEERS["ioredis"]
    projects = (packages.node_project(f"ioredis@{ioredis}"),
                downloads.npm(**{"ioredis": ioredis, "redis-semaphore": REDIS_SEMAPHORE}))
    ours, usual = (["env", "--chdir", project, "node", SOURCES / "cycles.mjs"] for project in projects)
    return [Pair("Node.js", "redis-semaphore", REDIS_SEMAPHORE, ours, usual, warm_up_seconds=3)]


def build_go(downloads: Downloads) -> list[Pair]:
    program = downloads.home / "go-cycles"
    downloads.fetch(["go", "build", "-buildvcs=false", "-o", program], cwd=SOURCES / "go")
    return [Pair("Go", "redsync", pinned_version("redsync/v4", SOURCES / "go" / "go.mod"), [program], [program])]


def build_java(downloads: Downloads) -> list[Pair]:
    """Each side has its own class path, and so its own Netty. Unlike in the suites, the JVM has all its compilers."""
    class_paths, classes = (java.own_jars(), redisson_class_path()), downloads.home / "classes"
    java.build(":".join(class_paths), classes, SOURCES / "Cycles.java")
    ours, usual = (["java", "-Xmx512m", "-cp", f"{classes}:{jars}", "Cycles"] for jars in class_paths)
    return [Pair("Java", "Redisson", REDISSON, [*ours], [*usual], warm_up_seconds=25)]


def build_rust(downloads: Downloads) -> list[Pair]:
    manifest, target = SOURCES / "rust" / "Cargo.toml", ROOT / "target" / "load"
    downloads.fetch(["cargo", "build", "--locked", "--release", "--examples", "--manifest-path", manifest,
                     "--target-dir", target])
    program = target / "release" / "examples" / "cycles"
    return [Pair("Rust", "rslock", pinned_version("rslock", manifest), [program], [program])]


BUILDS: dict[str, Callable[[Downloads], list[Pair]]] = {
    "python": build_python,
    "node": build_node,
    "go": build_go,
    "java": build_java,
    "rust": build_rust,
}
