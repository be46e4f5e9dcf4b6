"""Runs docs/examples/stock.py with a PostgreSQL of its own."""

import subprocess

from lib import ROOT, postgres
from lib.packages import packages
from lib.server import Server
from libraries.stage import urls


def check():
    with postgres.started() as folder, Server() as server:
        output = subprocess.check_output([packages.python(), ROOT / "docs/examples/stock.py", urls([server]),
                                          f"host={folder} user=shop dbname=postgres"], text=True, timeout=120)
    assert f"```text\n{output}```" in (ROOT / "docs/guides/fencing.md").read_text(), f"not as in the manual: {output}"
