"""clients/node, with each of its peers."""

import shutil
from pathlib import Path

from lib.packages import SOURCES, packages

DRIVER = Path(__file__).resolve().parents[1] / "drivers" / "node" / "driver.mjs"
PEERS = {"redis": "6.4.0", "ioredis": "6.2.0"}


def drivers(_folder):
    return {f"node-{peer}": ["node", shutil.copy(DRIVER, packages.node_project(f"{peer}@{version}")), peer]
            for peer, version in PEERS.items()}


def own_tests(_folder):
    return ["node", shutil.copy(SOURCES / "node" / "test" / "locks.test.mjs", packages.node_project())]


def installs(folder, _git_url):
    """A git URL of npm names a whole repository."""
    for peer in PEERS:
        packages.install_node(folder / peer, f"{peer}@5")
        yield f"its tarball, with {peer} 5", ["node", shutil.copy(DRIVER, folder / peer), peer]
