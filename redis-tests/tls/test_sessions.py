"""`tls-session-caching` decides whether a client can resume a session."""

import socket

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
