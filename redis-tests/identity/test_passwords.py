"""The users that a cluster stores override the password files of its nodes."""

import contextlib
import subprocess

from lib import BINARY
from lib.nodes import Cluster
from lib.waiting import wait_until

WARNING = "still logs in"


def test_status_warns_while_a_password_is_only_stored(tmp_path):
    def status():
        command = [BINARY, "status", "--url", f"redis://:new@{node.address}"]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    def set_user(*rules):
        with node.connect() as connection:
            return connection.ask("AUTH", "new") and connection.ask("ACL", "SETUSER", *rules)

    password = tmp_path / "password"
    password.write_text("new")
    options = ["--requirepass-file", password, "--masterauth", "secret"]
    with contextlib.ExitStack() as cleanup:
        cluster = cleanup.push(Cluster(options=options))
        for node in cluster.nodes:
            node.start(cluster.nodes)
        wait_until("the users are stored", lambda: set_user("other"))
        assert "password" not in status()
        assert set_user("default", ">old")
        cluster.restart(node, options)
        wait_until("the node warns", lambda: WARNING in status() and WARNING in node.log_file.read_text())
        wait_until("the old password is removed", lambda: set_user("default", "resetpass", ">new"))
        wait_until("the warning ends", lambda: "healthy" in (text := status()) and WARNING not in text)
