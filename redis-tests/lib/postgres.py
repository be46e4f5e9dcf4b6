"""A temporary server of Debian's PostgreSQL."""

import contextlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from lib import ROOT


def programs():
    """The directory with the programs of Debian's PostgreSQL."""
    versions = Path("/usr/lib/postgresql")
    if not any(versions.glob("*/bin/initdb")):
        subprocess.run([ROOT / ".ci" / "install", "initdb:postgresql"], check=True)
    return max(versions.glob("*/bin/initdb")).parent


@contextlib.contextmanager
def started():
    """Yields the directory of its socket. The user `shop` needs no password for the database `postgres`."""
    pg_ctl = programs() / "pg_ctl"
    user = "postgres" if os.geteuid() == 0 else None  # PostgreSQL refuses to run as root
    with tempfile.TemporaryDirectory() as folder:
        def control(*words):
            subprocess.run([pg_ctl, "--silent", "--pgdata", "data", *words], user=user, cwd=folder, check=True)

        if user:
            shutil.chown(folder, user)
        control("init", "-o", "--auth=trust --username=shop --no-sync --no-locale -EUTF8")
        control("start", "--log", "log", "-o", f"-c listen_addresses= -c fsync=off -k {folder}")
        try:
            yield folder
        finally:
            control("stop", "--mode=immediate")
