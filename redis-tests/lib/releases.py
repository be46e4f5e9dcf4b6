"""The binary and the sources of the previous release."""

import fcntl
import os
import shutil
import subprocess
from pathlib import Path

from lib import ROOT

# Only the last release can run beside this version.
COMMITS = {"0.12.0": "9bd6db4c"}
LAST = "0.12.0"
# The feature level of the last release, and that of this version.
LAST_LEVEL = 12
LEVEL = 13
FOLDER = Path(os.environ.get("RELEASES_DIR", ROOT / "target" / "releases")).absolute()


def git(*words):
    return subprocess.run(["git", "-C", ROOT, *words], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def commit_of(release):
    """Also fetches the history if the clone is shallow, so that git knows this commit."""
    if git("rev-parse", "--is-shallow-repository") == "true":
        git("fetch", "--quiet", "--unshallow")
    return COMMITS[release]


def build(binary):
    """Only holdfast itself is compiled, if `make test` has built this version before."""
    source = FOLDER / "source"
    commit = commit_of(LAST)
    shutil.rmtree(source, ignore_errors=True)
    source.mkdir(parents=True)
    # With new times, so that cargo compiles changed files.
    unpack = f"set -o pipefail; git archive {commit} | tar --extract --touch --directory '{source}'"
    subprocess.run(["bash", "-c", unpack], cwd=ROOT, check=True)
    environment = {**os.environ, "CARGO_TARGET_DIR": str(source / "target"), "CARGO_INCREMENTAL": "0",
                   "CARGO_BUILD_BUILD_DIR": str(ROOT / "target")}
    subprocess.run(["cargo", "build", "--quiet", "--bin", "holdfast"], cwd=source, env=environment, check=True)
    shutil.copy(source / "target" / "debug" / "holdfast", binary)
    shutil.rmtree(source)


def program():
    """Builds the last release the first time."""
    binary = FOLDER / f"holdfast-{COMMITS[LAST]}"
    FOLDER.mkdir(parents=True, exist_ok=True)
    # Scenarios run side by side, and all builds use one directory.
    with (FOLDER / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not binary.exists():
            build(binary)
    return binary
