"""clients/go."""

import shutil
from pathlib import Path

from lib.packages import SOURCES, copy_source, packages

DRIVER = Path(__file__).resolve().parents[1] / "drivers" / "go"
# Those of the other suites, so that go-redis is compiled once.
FLAGS = ["-trimpath", "-buildvcs=false", "-gcflags=all=-N"]


def drivers(folder):
    packages.fetch(["go", "build", *FLAGS, "-o", folder / "driver"], cwd=DRIVER)
    return {"go": [folder / "driver"]}


def own_tests(_folder):
    return ["go", "-C", SOURCES / "go", "test", *FLAGS, "-count=1", "-vet=off"]


def installs(folder, git_url):
    """Go has no built file. It wants a host in a git URL, so git maps a name to `git_url`, and may read only files."""
    config = folder / "gitconfig"
    config.write_text(f"""
        [url "{git_url.removesuffix('holdfast.git')}"] insteadOf = https://git.invalid/
        [protocol] allow = never
        [protocol "file"] allow = always
    """)
    environment = {"GOPRIVATE": "git.invalid", "GIT_CONFIG_GLOBAL": str(config)}
    sources = {"a path": copy_source("go", folder), "a git URL": "git.invalid/holdfast.git/clients/go@main"}
    for number, (way, source) in enumerate(sources.items()):
        project = folder / str(number)
        project.mkdir()
        shutil.copy(DRIVER / "main.go", project)
        for words in (["mod", "init", "driver"], ["mod", "edit", f"-replace=holdfast={source}"], ["get", "holdfast"],
                      ["build", *FLAGS]):
            packages.fetch(["go", *words], cwd=project, env=environment)
        yield way, [project / "driver"]
