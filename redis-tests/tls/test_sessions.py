"""`tls-session-caching` decides whether a client can resume a session, and its tickets wait for no reply."""

import contextlib
import socket
import ssl

import pytest
from lib.processes import free_port
from lib.secure import Certificates
from lib.server import Server
from lib.waiting import LIMIT_S


@pytest.mark.gate
@pytest.mark.parametrize("caching", ["yes", "no"])
def test_sessions_resume_only_with_caching(tmp_path, caching):
    certificates, port, session = Certificates(tmp_path), free_port(), None
    with Server(*certificates.options, "--tls-port", port, "--tls-session-caching", caching):
        for _ in range(2):
            plain = socket.create_connection(("127.0.0.1", port), LIMIT_S)
            with certificates.context.wrap_socket(plain, server_hostname="127.0.0.1", session=session) as client:
                client.sendall(b"PING\r\n")
                assert client.recv(100) == b"+PONG\r\n"
                session, is_resumed = client.session, client.session_reused
    assert is_resumed == (caching == "yes")


@pytest.mark.gate
def test_tickets_do_not_wait_for_the_first_reply(tmp_path):
    certificates, port, received, unsent = Certificates(tmp_path), free_port(), ssl.MemoryBIO(), ssl.MemoryBIO()
    client = certificates.context.wrap_bio(received, unsent, server_hostname="127.0.0.1")
    with (Server(*certificates.options, "--tls-port", port),
          socket.create_connection(("127.0.0.1", port), LIMIT_S) as plain):
        def exchange_until(is_done, step):
            while not is_done():
                with contextlib.suppress(ssl.SSLWantReadError):
                    step()
                if not is_done():
                    plain.sendall(unsent.read())
                    received.write(plain.recv(65536))

        # The end of the handshake leaves in one packet with a request that gets no reply.
        exchange_until(client.version, client.do_handshake)
        client.write(b"BLPOP queue 0\r\n")
        exchange_until(lambda: client.session.has_ticket, client.read)
