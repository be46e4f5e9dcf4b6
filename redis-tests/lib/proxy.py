"""A TCP proxy that can cut, delay and redirect connections."""

import contextlib
import math
import select
import socket
import socketserver
import threading
import time

from lib.processes import free_port


def readable(sockets, timeout_ms):
    """`select` would fail for descriptors above 1023, which a test with hundreds of servers reaches."""
    poll = select.poll()
    for each in sockets:
        poll.register(each, select.POLLIN)
    ready = dict(poll.poll(timeout_ms))
    return [each for each in sockets if each.fileno() in ready]


class Proxy(socketserver.ThreadingTCPServer):
    """Passes each new connection on to the port `target`, and closes all of them while `is_cut`. Use it with `with`.

    It also closes each connection after `next_budget()` bytes, within a request or a reply, and counts that in `cuts`.
    It delays each piece by `delay_s`.
    """

    allow_reuse_address = daemon_threads = True
    request_queue_size = 128

    def __init__(self, target, next_budget=lambda: math.inf, delay_s=0):
        self.target, self.next_budget, self.delay_s, self.is_cut = target, next_budget, delay_s, False
        self.port, self.connections, self.cuts = free_port(), 0, 0
        self.dropped = 0
        self.address = f"127.0.0.1:{self.port}"
        super().__init__(("127.0.0.1", self.port), None)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def drop_silently(self):
        """Like a firewall that has lost its table: the open connections carry no more bytes, and new ones work."""
        self.dropped = self.connections

    def finish_request(self, near, _address):
        self.connections += 1
        number = self.connections
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.target)) as far:
            for end in (near, far):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            budget = self.next_budget()
            while budget and not self.is_cut:
                for source in readable([far, near], 100)[:1]:
                    if number <= self.dropped:
                        time.sleep(0.1)
                        continue
                    if not (received := source.recv(min(budget, 4096))):
                        return
                    time.sleep(self.delay_s)
                    (near if source is far else far).sendall(received)
                    budget -= len(received)
            self.cuts += not budget

    def __exit__(self, *_):
        self.is_cut = True
        self.shutdown()
        self.server_close()
