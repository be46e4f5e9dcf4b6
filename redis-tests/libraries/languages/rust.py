"""clients/rust. Its driver is an example of the crate, so that the linter, the tests and the driver share one build."""

import shutil

from lib import ROOT
from lib.packages import SOURCES, copy_source, packages

# A cluster client of redis-rs reveals neither its addresses nor its login, and opens no connection for messages.
HOWS = ("urls", "client", "sentinel")
CRATE = SOURCES / "rust"
TARGET = ROOT / "target" / "lint" / "rust"
FLAGS = ["--quiet", "--locked", "--all-features", "--manifest-path", CRATE / "Cargo.toml", "--target-dir", TARGET]


def drivers(_folder):
    packages.fetch(["cargo", "build", *FLAGS, "--examples"])
    return {"rust": [TARGET / "debug" / "examples" / "driver"]}


def own_tests(_folder):
    return ["cargo", "test", *FLAGS]


def installs(folder, git_url):
    source = copy_source("rust", folder)
    packages.fetch(["cargo", "package", "--no-verify", "--target-dir", "target"], cwd=source)
    shutil.unpack_archive(next(source.glob("target/package/*.crate")), folder, "gztar")
    sources = {"its crate file": ["--path", next(folder.glob("holdfast-lock-*"))], "a git URL": ["--git", git_url]}
    for number, (way, where) in enumerate(sources.items()):
        project = folder / f"installed{number}"
        packages.fetch(["cargo", "new", "--vcs", "none", project])
        shutil.copy(CRATE / "examples" / "driver.rs", project / "src" / "main.rs")
        for words in (["holdfast-lock", *where, "--features", "sentinel,tls"], ["redis@1", "--no-default-features"],
                      ["tokio@1", "--features", "rt-multi-thread"]):
            packages.fetch(["cargo", "add", *words], cwd=project)
        # With the same versions and profile, the dependencies are not built again.
        shutil.copy(CRATE / "Cargo.lock", project)
        packages.fetch(["cargo", "build", "--config", "profile.dev.debug=false", "--target-dir", TARGET], cwd=project)
        yield way, [TARGET / "debug" / project.name]
