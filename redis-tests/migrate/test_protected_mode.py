"""The servers see only the address of the proxy, so the proxy itself must keep strangers out."""

import subprocess

import pytest
from lib.agent import error_of
from lib.network import isolate
from lib.resp import Connection
from lib.server import Server
from lib.waiting import LIMIT_S
from migrate.moving import Move, Redis

# A client that connects to this address also comes from it, and so counts as one of another machine.
REMOTE = "10.0.0.1"


@pytest.mark.gate
@pytest.mark.forked
@pytest.mark.parametrize("options", [[], ["--protected-mode", "no"]])
def test_remote_clients_need_a_server_with_a_password(options):
    isolate()
    subprocess.run(["ip", "address", "add", REMOTE, "dev", "lo"], check=True)
    with Redis() as redis, Server("--appendonly", "yes") as holdfast:
        move = Move(redis, holdfast, ["--url", holdfast.address])
        words = move.proxy.arguments()
        words[words.index("--listen") + 1] = f"0.0.0.0:{move.proxy.port}"
        move.proxy.arguments = lambda: [*words, *options]

        def check_access(server):
            assert move.proxy.ask("GET", "key") == b"value"
            with Connection(move.proxy.port, REMOTE, LIMIT_S) as remote:
                if options:
                    assert remote.ask("GET", "key") == b"value"
                else:
                    assert error_of(remote.ask, "GET", "key").startswith("DENIED")

            with Connection(server.port, timeout=LIMIT_S) as admin:
                admin.ask("CONFIG", "SET", "requirepass", "secret")
                with Connection(move.proxy.port, REMOTE, LIMIT_S) as remote:
                    assert error_of(remote.ask, "GET", "key").startswith("NOAUTH")
                    assert remote.ask_all([["AUTH", "secret"], ["GET", "key"]]) == [b"OK", b"value"]
                admin.ask_all([["AUTH", "secret"], ["CONFIG", "SET", "requirepass", ""]])

        redis.ask("SET", "key", "value")
        with move.proxy:
            check_access(redis)
            # Otherwise the switch would repeat the logins that the proxy has seen.
            move.proxy.kill()
            move.proxy.start()
            move.switch()
            check_access(holdfast)
