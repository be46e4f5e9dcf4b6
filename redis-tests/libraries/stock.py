"""Runs docs/examples/stock.py with a PostgreSQL of its own."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from lib import ROOT
from lib.packages import packages
from lib.server import Server
from libraries.stage import urls


def programs():
    """The directory with the programs of Debian's PostgreSQL."""
    versions = Path("/usr/lib/postgresql")
    if not any(versions.glob("*/bin/initdb")):
        subprocess.run([ROOT / ".ci" / "install", "initdb:postgresql"], check=True)
    return max(versions.glob("*/bin/initdb")).parent


def check():
    # PostgreSQL refuses to run as root.
    pg_ctl, user = programs() / "pg_ctl", "postgres" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory() as folder, Server() as server:
        def control(*words):
            subprocess.run([pg_ctl, "--silent", "--pgdata", "data", *words], user=user, cwd=folder, check=True)

        if user:
            shutil.chown(folder, user)
        control("init", "-o", "--auth=trust --username=shop --no-sync")
        control("start", "--log", "log", "-o", f"-c listen_addresses= -k {folder}")
        try:
            output = subprocess.check_output([packages.python(), ROOT / "docs/examples/stock.py", urls([server]),
                                              f"host={folder} user=shop dbname=postgres"], text=True, timeout=120)
        finally:
            control("stop", "--mode=immediate")
    assert f"```text\n{output}```" in (ROOT / "docs/guides/fencing.md").read_text(), f"not as in the manual: {output}"
