"""clients/go."""

from pathlib import Path

from lib.packages import SOURCES, copy_source, packages
from libraries import excerpts

DRIVER = Path(__file__).resolve().parents[1] / "drivers" / "go"
# Those of the other suites, so that go-redis is compiled once.
FLAGS = ["-trimpath", "-buildvcs=false", "-gcflags=all=-N"]
PROGRAM = """package main
import ("context"; "fmt"; "log"; "holdfast")
func main() { ctx := context.Background(); %s }
"""


def drivers(folder):
    packages.fetch(["go", "build", *FLAGS, "-o", folder / "driver"], cwd=DRIVER)
    return {"go": [folder / "driver"]}


def own_tests(_folder):
    excerpts.check("go", SOURCES / "go" / "example_test.go")
    return ["go", "-C", SOURCES / "go", "test", *FLAGS, "-count=1", "-vet=off", "-timeout=3m"]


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
        yield way, build(folder / str(number), (DRIVER / "main.go").read_text(), source, environment=environment)


def versions(folder):
    """The go.mod of the library requires the oldest go-redis, and that of the driver the newest."""
    yield "the oldest go-redis", build(folder / "oldest", (DRIVER / "main.go").read_text(), SOURCES / "go")
    yield "the newest go-redis", drivers(folder)["go"]


def old_drivers(folder, old):
    return {"go": build(folder, driver_in(old), SOURCES / "go")}


def old_libraries(folder, old):
    return {"go": build(folder, driver_in(old), old / "clients" / "go")}


def old_readme(folder, code):
    return build(folder, PROGRAM % code, SOURCES / "go")


def driver_in(checkout):
    return (checkout / "redis-tests/libraries/drivers/go/main.go").read_text()


def build(project, code, library, environment=None):
    """Makes a new module as the README says. Returns the command of its program."""
    project.mkdir(exist_ok=True)
    (project / "go.mod").unlink(missing_ok=True)
    (project / "main.go").write_text(code)
    for words in (["mod", "init", "driver"], ["mod", "edit", f"-replace=holdfast={library}"],
                  ["get", "holdfast"], ["build", *FLAGS]):
        packages.fetch(["go", *words], cwd=project, env=environment or {})
    return [project / "driver"]
