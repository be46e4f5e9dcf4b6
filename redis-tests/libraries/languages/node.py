"""clients/node, with each of its peers."""

import shutil
from pathlib import Path

from lib import ROOT
from lib.packages import SOURCES, packages

DRIVER = Path("redis-tests/libraries/drivers/node/driver.mjs")
PEERS = {"redis": "6.4.0", "ioredis": "6.2.0"}
# The range of the peers in package.json.
OLDEST, NEWEST = "5.0.0", "6"
NO_FAILOVER = {
    (f"node (redis {OLDEST})", "sentinel"): "this client has no duplicates, so only the first waiter has a place",
    (f"node (redis {OLDEST})", "cluster"): "this client looks for a new leader only after MOVED",
}
TOOLS = {"jest": "30.5.2", "webpack": "5.114.6", "esbuild": "0.28.2"}


def command(project, peer, root=ROOT):
    return ["node", shutil.copy(root / DRIVER, project / ("driver.mjs" if root == ROOT else "old-driver.mjs")), peer]


def drivers(_folder, root=ROOT):
    return {f"node-{peer}": command(packages.node_project(f"{peer}@{version}"), peer, root)
            for peer, version in PEERS.items()}


def own_tests(_folder):
    tests = shutil.copytree(SOURCES / "node" / "test", packages.node_project() / "test", dirs_exist_ok=True)
    return ["env", f"NODE_PATH={packages.npm(**TOOLS)}/node_modules",
            f"HOLDFAST_MANUAL={SOURCES}/node/README.md",
            "node", "--test", "--test-reporter=spec", *tests.glob("*.test.mjs")]


def installs(folder, _git_url):
    """A git URL of npm names a whole repository."""
    for peer in PEERS:
        packages.install_node(folder / peer, f"{peer}@5")
        yield f"its tarball, with {peer} 5", command(folder / peer, peer)


def versions(_folder):
    for peer in PEERS:
        for version in (OLDEST, NEWEST):
            yield f"{peer} {version}", command(packages.node_project(f"{peer}@{version}"), peer)


def old_drivers(folder, old):
    return drivers(folder, old)


def old_readme(_folder, code):
    program = packages.node_project() / "old-readme.mjs"
    program.write_text(code)
    return ["node", program]


def old_libraries(folder, old):
    """A program inside a package can import that package by its name."""
    package = folder / old.name
    if not (package / "dist").exists():
        shutil.copytree(old / "clients" / "node", package, dirs_exist_ok=True)
        packages.fetch(["npm", "ci", "--prefer-offline", "--no-audit", "--no-fund"], cwd=package)
        packages.fetch(["npm", "run", "prepack"], cwd=package)
    return {"old-node": command(package, "redis", old)}
