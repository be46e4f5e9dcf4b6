"""Builds and tests holdfast for other platforms, on Linux x86-64. Each build takes minutes.

The tools and the builds are in target/platforms, or in PLATFORMS_DIR.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

from lib import ROOT

HOME = Path(os.environ.get("PLATFORMS_DIR", ROOT / "target" / "platforms")).absolute()
HOST, MAC = "x86_64-unknown-linux-gnu", "aarch64-apple-darwin"


def install_cross_tools(client):
    if not (HOME / "venv" / "bin" / "cargo-zigbuild").exists():
        client.fetch([sys.executable, "-m", "venv", HOME / "venv"])
        client.fetch([HOME / "venv" / "bin" / "pip", "install", "-q", "ziglang==0.17.1", "cargo-zigbuild==0.25.1"])
    client.fetch(["rustup", "target", "add", MAC])
    client.fetch(["rustup", "component", "add", "llvm-tools"])
    return [HOME / "venv" / "bin"]


def build(tools, *command, **variables):
    """Runs a command of cargo with the directories `tools` first in PATH. It fails if it needs protoc."""
    path = ":".join([*map(str, tools), os.environ["PATH"]])
    own = {"CARGO_TARGET_DIR": str(HOME / "target"), "CARGO_PROFILE_DEV_DEBUG": "false", "PROTOC": "/nonexistent"}
    env = {**os.environ, "PATH": path, **own, **variables}
    subprocess.run([str(word) for word in command], cwd=ROOT, env=env, check=True)


def test_binary_links_for_macos(client):
    tools = install_cross_tools(client)
    build(tools, "cargo-zigbuild", "check", "--locked", "--target", MAC, "--tests")
    # zig has the C library of macOS, but not the frameworks that read the certificates of the system. They are empty.
    for name in ("CoreFoundation", "Security"):
        stub = HOME / "frameworks" / f"{name}.framework" / f"{name}.tbd"
        stub.parent.mkdir(parents=True, exist_ok=True)
        path = f"/System/Library/Frameworks/{name}.framework/{name}"
        stub.write_text(f"--- !tapi-tbd\ntbd-version: 4\ntargets: [ arm64-macos ]\ninstall-name: '{path}'\n...\n")
    linking = ["-L", f"framework={HOME / 'frameworks'}", "-C", "link-arg=-Wl,-undefined,dynamic_lookup"]
    build(tools, "cargo-zigbuild", "rustc", "--locked", "--target", MAC, "--bin", "holdfast", "--", *linking)
    llvm = Path(client.fetch(["rustc", "--print", "sysroot"]).strip(), "lib/rustlib", HOST, "bin")
    program = HOME / "target" / MAC / "debug" / "holdfast"
    with client.check("macos: only symbols of the two frameworks are undefined"):
        imports = client.fetch([llvm / "llvm-objdump", "--macho", "--bind", "--lazy-bind", program])
        missing = re.findall(r"flat-namespace +(\w+)", imports)
        assert missing and all(re.match(r"_k?(CF|Sec)", name) for name in missing), missing
    with client.check("macos: the linker takes the string table of holdfast instead of Lua's"):
        assert "string_table" in client.fetch([llvm / "llvm-objdump", "--disassemble-symbols=_luaS_newlstr", program])


def test_portable_code_passes_the_rust_tests():
    skipped = ["--skip", "::measured_", "--skip", "btrfs", "--skip", "xfs"]
    tests = ["--profile", "ci", "--features", "portable", "--lib", "--test", "integration", "--no-fail-fast"]
    build([], "cargo", "test", "--locked", *tests, "--", *skipped, PROPTEST_RNG_SEED="1")
