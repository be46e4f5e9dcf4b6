"""clients/python, with threads and with asyncio."""

import sys
from pathlib import Path

from lib.packages import SOURCES, copy_source, packages

DRIVER = Path(__file__).resolve().parents[1] / "drivers" / "python" / "driver.py"


def drivers(_folder):
    return {f"python-{style}": [packages.python(), DRIVER, style] for style in ("threads", "asyncio")}


def own_tests(_folder):
    return [packages.python(), "-m", "unittest", "discover", SOURCES / "python" / "tests"]


def installs(folder, git_url):
    python = folder / "venv" / "bin" / "python"
    pip = [python, "-m", "pip"]
    packages.fetch([sys.executable, "-m", "venv", folder / "venv"])
    packages.fetch([*pip, "wheel", "--no-deps", copy_source("python", folder)], cwd=folder)
    packages.fetch([*pip, "install", next(folder.glob("*.whl")), "redis==5.0.0"])
    yield "its wheel, with the oldest redis-py", [python, DRIVER, "threads"]
    packages.fetch([*pip, "uninstall", "--yes", "holdfast-lock", "redis"])
    packages.fetch([*pip, "install", f"git+{git_url}#subdirectory=clients/python"])
    yield "a git URL", [python, DRIVER, "asyncio"]
