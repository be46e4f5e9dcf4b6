"""Starts `holdfast agent`, and reads its metrics."""

import re
import socket
import urllib.error
import urllib.request

from lib.processes import free_port, listens
from lib.resp import ErrorReply
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until

# With these options, no request fails only because the machine is busy.
PATIENT = ("--request-timeout", LIMIT_S, "--connection-timeout", LIMIT_S)
_DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Agent(Server):
    """An agent on a free port. `with` starts and ends it. `nodes` are servers, or their URLs."""

    def __init__(self, nodes, *options, **settings):
        super().__init__(*options, **settings)
        self.urls, self.http_port = [getattr(node, "address", node) for node in nodes], free_port()

    def arguments(self):
        return ["agent", "--listen", self.address, "--url", ",".join(self.urls), "--http-port", self.http_port]

    def answers(self):
        return listens(self.http_port)

    def get(self, path):
        with _DIRECT.open(f"http://127.0.0.1:{self.http_port}{path}", timeout=LIMIT_S) as response:
            return response.read().decode()

    def wait_until_ready(self):
        wait_until("the agent has a leader", lambda: self.get("/readyz"))

    def metric(self, name):
        return int(re.search(rf"(?m)^holdfast_agent_{re.escape(name)} (\d+)", self.get("/metrics"))[1])

    def closed(self):
        """For each reason, how many connections it has closed that their clients had not left."""
        counts = re.findall(r'reason="(\w+)"} ([1-9]\d*)', self.get("/metrics"))
        return {reason: int(count) for reason, count in counts if reason != "client"}


class ActivatedAgent(Agent):
    """Gets its socket as from systemd, so that the port stays open between two processes."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.listener = socket.create_server((self.host, self.port), backlog=4096)
        self.wrapper = ["sh", "-c", 'LISTEN_PID=$$ LISTEN_FDS=1 exec "$@" 3<&0 </dev/null', "sh"]

    def spawn(self):
        super().spawn(stdin=self.listener)

    def __exit__(self, *error):
        super().__exit__(*error)
        self.listener.close()


def error_of(call, *arguments):
    """The text of the error reply, the closed connection or the HTTP error that the call must end with."""
    try:
        reply = call(*arguments)
    except (ErrorReply, ConnectionError, urllib.error.HTTPError) as error:
        return str(error)
    raise AssertionError(f"{arguments} returned {reply}")
