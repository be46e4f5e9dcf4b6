"""An image for another processor runs in QEMU's user emulation, where system calls return less than on Linux."""

import platform
import subprocess

import pytest
from lib import BINARY
from lib.downloads import install
from lib.network import cut_off, isolate
from lib.nodes import Cluster
from lib.server import Server
from lib.waiting import wait_until

pytestmark = [pytest.mark.gate, pytest.mark.forked]
OPTIONS = ("--lock-session-timeout", 2)


@pytest.fixture
def emulated(tmp_path):
    """The binary under test in the emulator."""
    qemu = f"qemu-{platform.machine()}"
    install(f"{qemu}:qemu-user", "nft:nftables", "strip:binutils")

    # With symbols, the stack trace of a panic takes minutes in the emulator.
    subprocess.run(["strip", "-o", tmp_path / "holdfast", BINARY], check=True)
    script = tmp_path / "holdfast-in-qemu"
    script.write_text(f'#!/bin/sh\nexec {qemu} "{tmp_path}/holdfast" "$@"\n')
    script.chmod(0o755)
    return script


def check_session_lock_ends_with_its_machine(leader, entry):
    """The holder vanishes with an unacknowledged message, so the kernel sends it no keepalive probes."""
    with entry.connect(60) as holder, leader.connect(60) as observer:
        assert holder.ask("LOCK", "job", "a", "SESSION")
        holder.ask("SUBSCRIBE", "news")
        assert observer.ask("LOCK", "job", "b", "PX", 1000, "BLOCK", 3000) is None

        cut_off(holder.socket.getsockname()[1])
        assert observer.ask("PUBLISH", "news", "unacknowledged") == 1
        wait_until("the session lock ends", lambda: observer.ask("LOCK", "job", "b", "PX", 1000))


def test_emulated_server_keeps_a_session_lock_until_its_holder_vanishes(emulated):
    isolate()
    with Server(*OPTIONS, binary=emulated) as server:
        check_session_lock_ends_with_its_machine(server, server)


def test_emulated_follower_forwards_a_session_lock_until_its_holder_vanishes(emulated):
    isolate()
    with Cluster([emulated], (*OPTIONS, "--cluster-election-timeout", 3000)) as cluster:
        follower, leader = cluster.nodes[:2]
        cluster.lead(leader).close()
        cluster.wait_for_followers()
        check_session_lock_ends_with_its_machine(leader, follower)
