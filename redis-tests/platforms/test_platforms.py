"""Builds and tests holdfast for other platforms, on Linux x86-64. Each build takes minutes.

The tools and the builds are in target/platforms, or in PLATFORMS_DIR.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from lib import BINARY, ROOT
from lib.nodes import Cluster
from lib.server import Server
from lib.waiting import wait_until

HOME = Path(os.environ.get("PLATFORMS_DIR", ROOT / "target" / "platforms")).absolute()
HOST, ARM, MAC = "x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu", "aarch64-apple-darwin"
# conda-forge has the standard library of both targets only for some versions.
CROSS_RUST = "1.94.0"
ARM_ROOT = Path("/usr/aarch64-linux-gnu")
ARM_SERVER = HOME / "holdfast-in-qemu"
# Their replies depend on the sign of `char`, on the layout of Lua's structures, and on the hashes of the string table.
SCRIPTS = {
    "order of long keys": """local t, keys = {}, {}
        for i = 1, 200 do t[('x'):rep(60) .. string.char(i + 50) .. ('y'):rep(41)] = i end
        for _, i in pairs(t) do keys[#keys + 1] = i end return keys""",
    "strings in the collector": """local n = 0
        for i = 1, 20000 do n = n + #(i .. '\\255') end collectgarbage() return n""",
    "bytes above 127": """return {('\\200'):byte(), ('\\255a'):upper(), ('%q'):format('\\200\\0'),
        cjson.decode(cjson.encode('\\195\\169')), (struct.unpack('b', '\\200')), cmsgpack.unpack('\\224')}""",
    "numbers": "return {bit.tobit(2^32 + 5), bit.tohex(-1), tostring(0.1 + 0.2), cjson.encode(1e100), -7 % 3}",
    "errors": "return {select(2, pcall(error, 'a')), redis.pcall('get').err}",
}


def install_rust(client, name, version, *targets):
    """Returns the directory with the programs."""
    if not (HOME / name / "bin" / "cargo").exists():
        packages = [f"rust={version}", *(f"rust-std-{target}={version}" for target in (HOST, *targets))]
        client.fetch(["micromamba", "create", "-qy", "--no-deps", "-p", HOME / name, "-c", "conda-forge", *packages])
    return HOME / name / "bin"


def install_cross_tools(client):
    if not (HOME / "venv" / "bin" / "cargo-zigbuild").exists():
        client.fetch([sys.executable, "-m", "venv", HOME / "venv"])
        client.fetch([HOME / "venv" / "bin" / "pip", "install", "-q", "ziglang==0.17.1", "cargo-zigbuild==0.24.1"])
    return [install_rust(client, "rust", CROSS_RUST, ARM, MAC), HOME / "venv" / "bin"]


def build(tools, *command, **variables):
    """Runs a command of cargo with the directories `tools` first in PATH. It fails if it needs protoc."""
    path = ":".join([*map(str, tools), os.environ["PATH"]])
    own = {"CARGO_TARGET_DIR": str(HOME / "target"), "CARGO_PROFILE_DEV_DEBUG": "false", "PROTOC": "/nonexistent"}
    env = {**os.environ, "PATH": path, **own, **variables}
    subprocess.run([str(word) for word in command], cwd=ROOT, env=env, check=True)


def retry(action):
    """Returns the first result of `action` that is no error."""
    return wait_until("the server answers", lambda: [action()], 120, pause_s=0.2)[0]


def check_arm_server(client):
    with Server("--appendonly", "yes", binary=ARM_SERVER) as arm, client.server() as native:
        with client.check("arm: a lock has one holder, and its lease ends"):
            assert arm.ask("LOCK", "kept", "a", "PX", 3_600_000) < arm.ask("LOCK", "short", "a", "PX", 300)
            assert arm.ask("LOCK", "kept", "b", "PX", 1000) is None
            assert arm.ask("LOCK", "short", "b", "PX", 1000, "BLOCK", 60_000)
        for name, script in SCRIPTS.items():
            with client.check(f"arm: Lua replies as on x86-64: {name}"):
                replies = [server.ask("EVAL", script, 0) for server in (arm, native)]
                assert replies[0] == replies[1], replies
        for name, binary in (("aarch64", ARM_SERVER), ("x86-64", BINARY)):
            with client.check(f"arm: the lock is in the journal after SIGKILL, on {name}"):
                arm.kill()
                arm.binary = binary
                assert arm.start().ask("LOCK", "kept", "b", "PX", 1000) is None


def check_arm_cluster(client):
    with client.check("arm: three nodes keep a lock when the leader is killed"), Cluster([ARM_SERVER] * 3) as cluster:
        assert retry(lambda: cluster.nodes[0].ask("LOCK", "job", "a", "PX", 3_600_000))
        leader = cluster.leader()
        leader.kill()
        other = next(node for node in cluster.nodes if node is not leader)
        assert retry(lambda: other.ask("LOCK", "job", "b", "PX", 1000)) is None
        assert retry(lambda: other.ask("LOCK", "next", "b", "PX", 1000))


def test_server_and_cluster_run_on_arm(client):
    if not (shutil.which("qemu-aarch64") and (ARM_ROOT / "lib").exists()):
        client.fetch(["apt-get", "update"])
        client.fetch(["apt-get", "install", "-y", "--no-install-recommends", "qemu-user", "libc6-arm64-cross"])
    build(install_cross_tools(client), "cargo-zigbuild", "zigbuild", "--locked", "--target", ARM)
    ARM_SERVER.write_text(f'#!/bin/sh\nexec qemu-aarch64 -L {ARM_ROOT} "{HOME}/target/{ARM}/debug/holdfast" "$@"\n')
    ARM_SERVER.chmod(0o755)
    check_arm_server(client)
    check_arm_cluster(client)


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
    llvm, program = HOME / "rust/lib/rustlib" / HOST / "bin", HOME / "target" / MAC / "debug" / "holdfast"
    with client.check("macos: only symbols of the two frameworks are undefined"):
        imports = client.fetch([llvm / "llvm-objdump", "--macho", "--bind", "--lazy-bind", program])
        missing = re.findall(r"flat-namespace +(\w+)", imports)
        assert missing and all(re.match(r"_k?(CF|Sec)", name) for name in missing), missing
    with client.check("macos: the linker takes the string table of holdfast instead of Lua's"):
        assert "string_table" in client.fetch([llvm / "llvm-objdump", "--disassemble-symbols=_luaS_newlstr", program])


def test_oldest_rust_compiles_it(client):
    version = re.search(r'rust-version = "(.*)"', (ROOT / "Cargo.toml").read_text())[1]
    build([install_rust(client, f"rust-{version}", version)], "cargo", "check", "--locked", "--tests")


def test_portable_code_passes_the_rust_tests():
    skipped = ["--skip", "::measured_", "--skip", "btrfs", "--skip", "xfs"]
    tests = ["--profile", "ci", "--features", "portable", "--lib", "--test", "integration", "--no-fail-fast"]
    build([], "cargo", "test", "--locked", *tests, "--", *skipped, PROPTEST_RNG_SEED="1")
