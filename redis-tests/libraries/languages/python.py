"""clients/python, with threads and with asyncio."""

import sys
from pathlib import Path

from lib import ROOT
from lib.packages import SOURCES, copy_source, packages

DRIVER = Path(__file__).resolve().parents[1] / "drivers" / "python" / "driver.py"
STYLES = ("threads", "asyncio")
REDIS_VERSIONS = ("5.0.0", "8.2.1")
# A child task may outlast the block of its parent, so it only gets a warning.
GUESSES = None


def drivers(_folder):
    return {f"python-{style}": [packages.python(), DRIVER, style] for style in STYLES}


def own_tests(_folder):
    python = packages.python_with_wheel("python-tests", f"redis=={REDIS_VERSIONS[-1]}", "pytest==9.2.0",
                                        "gevent==26.9.0", "eventlet==0.41.4")
    return [python, "-m", "pytest", "-q", "-p", "no:cacheprovider", SOURCES / "python" / "tests"]


def versions(_folder):
    for version in REDIS_VERSIONS:
        python = packages.python_with_wheel(f"redis-py-{version}", f"redis=={version}")
        for style in STYLES:
            yield f"redis-py {version}, {style}", [python, DRIVER, style]


def old_drivers(_folder, old):
    return {f"python-{style}": [packages.python(), old / DRIVER.relative_to(ROOT), style] for style in STYLES}


def old_readme(_folder, code):
    return [packages.python(), "-c", code]


def old_libraries(folder, old):
    source = f"PYTHONPATH={old / 'clients' / 'python' / 'src'}"
    return {name: ["env", source, *command] for name, command in old_drivers(folder, old).items()}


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
