"""clients/rust. Its driver is an example of the crate, so that the linter, the tests and the driver share one build."""

import shutil

from lib import ROOT
from lib.packages import SOURCES, copy_source, packages
from libraries import excerpts

# A cluster client of redis-rs reveals neither its addresses nor its login, and opens no connection for messages.
HOWS = ("urls", "client", "sentinel")
# A separate password belongs into a client of redis-rs.
LACKS = {"password"}
# A guard can move to another task, so a request without `inside` only gets a warning.
GUESSES = None
# `Error::Busy` has no fields.
OMITTED = {"busy_error_names_the_holder_after_a_wait", "asks_only_once_for_holders_that_it_may_not_see"}
# The newest one is that of Cargo.lock.
OLDEST_CLIENT = "=1.2.2"
CRATE = SOURCES / "rust"
TARGET = ROOT / "target" / "lint" / "rust"
FLAGS = ["--quiet", "--locked", "--all-features", "--manifest-path", CRATE / "Cargo.toml", "--target-dir", TARGET]


def drivers(_folder):
    packages.fetch(["cargo", "build", *FLAGS, "--examples"])
    return {"rust": [TARGET / "debug" / "examples" / "driver"]}


def own_tests(_folder):
    excerpts.check("rust", CRATE / "tests" / "recipes.rs")
    return ["cargo", "test", *FLAGS]


def installs(folder, git_url):
    source = copy_source("rust", folder)
    packages.fetch(["cargo", "package", "--no-verify", "--target-dir", "target"], cwd=source)
    shutil.unpack_archive(next(source.glob("target/package/*.crate")), folder, "gztar")
    sources = {"its crate file": ["--path", next(folder.glob("holdfast-lock-*"))], "a git URL": ["--git", git_url]}
    for number, (way, where) in enumerate(sources.items()):
        yield way, build(folder / f"installed{number}", driver_in(ROOT), where)


def versions(folder):
    yield "the newest redis-rs", drivers(folder)["rust"]
    yield f"redis-rs {OLDEST_CLIENT}, the program's TLS provider", build(
        folder / "oldest", driver_in(ROOT), client=OLDEST_CLIENT, has_provider=True)


def old_drivers(folder, old):
    return {"rust": build(folder / "old-driver", driver_in(old))}


def old_libraries(folder, old):
    return {"rust": build(folder / "old-library", driver_in(old), ["--path", old / "clients" / "rust"])}


def old_readme(folder, code):
    return build(folder / "old-readme", code)


def driver_in(checkout):
    return (checkout / "clients/rust/examples/driver.rs").read_text()


def build(project, code, where=("--path", CRATE), *, client="1", has_provider=False):
    """Makes a new package that uses the library. Returns the command of its program."""
    (project / "src").mkdir(parents=True, exist_ok=True)
    (project / "src" / "main.rs").write_text(code)
    provider = 'rustls = { version = "0.23", default-features = false, features = ["ring"] }'
    (project / "Cargo.toml").write_text(f"""
        package = {{ name = "{project.name}", edition = "2024" }}
        workspace = {{}}
        profile.dev.debug = false
        [dependencies]
        redis = {{ version = "{client}", default-features = false }}
        tokio = {{ version = "1", features = ["rt-multi-thread"] }}
        tracing-subscriber = {{ version = "0.3", default-features = false, features = ["fmt"] }}
        {provider if has_provider else ""}
    """)
    features = "sentinel,tls-no-provider" if has_provider else "sentinel,tls"
    packages.fetch(["cargo", "add", "holdfast-lock", *where, "--features", features], cwd=project)
    # With the same versions and profile, the dependencies are not built again.
    shutil.copy(CRATE / "Cargo.lock", project)
    packages.fetch(["cargo", "build", "--target-dir", TARGET], cwd=project)
    return [TARGET / "debug" / project.name]
