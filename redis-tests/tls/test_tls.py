"""Tests redis-cli, redis-benchmark and redis-py over TLS. Each test has a server that requires client certificates."""

import os
import socket
import ssl
import subprocess
import threading
import time
from os.path import abspath
from pathlib import Path

import pytest
import redis
from lib.processes import listens
from lib.server import Server

pytestmark = pytest.mark.gate

# In the working directory.
CA, CERT, KEY = "ca.crt", "client.crt", "client.key"
REFUSED = (redis.exceptions.ConnectionError, ssl.SSLError, OSError)


class TlsServer(Server):
    """A server that only accepts TLS."""

    def arguments(self):
        return [*super().arguments(), "--port", 0, "--tls-port", self.port, "--tls-ca-cert-file", abspath(CA),
                "--tls-cert-file", abspath("server.crt"), "--tls-key-file", abspath("server.key")]

    def answers(self):
        return listens(self.port)

    def client(self, **options):
        options = {"ssl_certfile": CERT, "ssl_keyfile": KEY, **options}
        return redis.Redis(host="localhost", port=self.port, ssl=True, ssl_ca_certs=CA, socket_timeout=5, **options)

    def client_without_certificate(self, **options):
        return self.client(ssl_certfile=None, ssl_keyfile=None, **options)

    def tool(self, name, *words, text=None):
        words = [name, "-p", str(self.port), "--tls", "--cacert", CA, "--cert", CERT, "--key", KEY, *words]
        done = subprocess.run(words, input=text, capture_output=True, timeout=60, check=False)
        return done.stdout.decode() + done.stderr.decode()


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    folder = tmp_path_factory.mktemp("certificates")
    subprocess.run([Path(__file__).with_name("certificates"), folder], check=True)
    return folder


@pytest.fixture
def server(certificates, monkeypatch):
    monkeypatch.chdir(certificates)
    with TlsServer() as started:
        yield started


def refused(client):
    try:
        client.ping()
    except REFUSED:
        return True
    return False


def test_redis_cli_takes_and_releases_a_lock(server):
    assert server.tool("redis-cli", "SET", "lock", "token", "NX", "PX", "30000") == "OK\n"
    assert server.tool("redis-cli", "SET", "lock", "other", "NX", "PX", "30000") == "\n"
    script = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1])"
    assert server.tool("redis-cli", "EVAL", script, "1", "lock", "token") == "1\n"


def test_redis_cli_pipes_many_commands(server):
    lines = b"".join(b"SET key:%d %s\r\n" % (n, b"v" * (1 + n % 300)) for n in range(50_000))
    said = server.tool("redis-cli", "--pipe", text=lines)
    assert "errors: 0, replies: 50000" in said, said
    assert server.tool("redis-cli", "DBSIZE") == "50000\n"


def test_redis_cli_without_a_certificate_is_refused(server):
    words = ["redis-cli", "-p", str(server.port), "--tls", "--cacert", CA, "PING"]
    assert "PONG" not in subprocess.run(words, capture_output=True, timeout=10, check=False).stdout.decode()
    words = ["redis-cli", "-p", str(server.port), "PING"]
    assert "PONG" not in subprocess.run(words, capture_output=True, timeout=10, check=False).stdout.decode()
    assert server.log_file.read_text().count("Error accepting a client connection: ") >= 2
    assert server.tool("redis-cli", "PING") == "PONG\n"


def test_redis_benchmark_runs_without_errors(server):
    for words in (["-n", "5000", "-t", "set,lrange_300"], ["-P", "64", "-n", "100000", "-t", "set,get"],
                  ["-d", "100000", "-n", "2000", "-t", "set,get"]):
        said = server.tool("redis-benchmark", "-c", "50", "-q", *words)
        assert said.count("requests per second") >= 2 and "rror" not in said, said


def test_locks_of_redis_py(server):
    one, two = server.client(), server.client()
    with one.lock("lock", timeout=5) as held:
        assert not two.lock("lock", timeout=5).acquire(blocking=False)
        held.extend(5)
    order = []

    def wait():
        with two.lock("lock", timeout=5, blocking_timeout=5):
            order.append("second")

    with one.lock("lock", timeout=5):
        waiting = threading.Thread(target=wait)
        waiting.start()
        time.sleep(0.3)
        order.append("first")
    waiting.join()
    assert order == ["first", "second"]


def test_big_values_and_pipelines(server):
    client = server.client()
    for size in (1, 16_383, 16_384, 16_385, 65_536, 5_000_000):
        value = os.urandom(size)
        client.set("big", value)
        assert client.get("big") == value
    pipeline = client.pipeline(transaction=True)
    for n in range(20_000):
        pipeline.rpush("list", n)
    assert pipeline.execute()[-1] == 20_000
    assert client.lrange("list", 0, -1) == [b"%d" % n for n in range(20_000)]


def test_messages_and_blocked_clients(server):
    listener = server.client().pubsub()
    listener.subscribe("freed")
    assert listener.get_message(timeout=2)["type"] == "subscribe"
    client = server.client()
    for n in range(2000):
        client.publish("freed", f"message {n} " + "x" * (n % 400))
    for n in range(2000):
        assert listener.get_message(timeout=2)["data"].startswith(b"message %d " % n)
    got = []
    waiting = threading.Thread(target=lambda: got.append(server.client().blpop("queue", timeout=4)))
    waiting.start()
    time.sleep(0.2)
    client.rpush("queue", "job")
    waiting.join()
    assert got == [(b"queue", b"job")]


def test_both_versions_of_the_protocol(server):
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        for protocol in (2, 3):
            context = ssl.create_default_context(cafile=CA)
            context.load_cert_chain(CERT, KEY)
            context.minimum_version = context.maximum_version = version
            with context.wrap_socket(socket.create_connection(("127.0.0.1", server.port)),
                                     server_hostname="localhost") as stream:
                stream.sendall(b"HELLO %d\r\nPING\r\n" % protocol)
                received = b""
                while not received.endswith(b"+PONG\r\n"):
                    received += stream.recv(4096)
                assert stream.version() == version.name.replace("_", "."), stream.version()


def test_client_certificates_are_required_optional_or_ignored(server):
    assert refused(server.client_without_certificate())
    control = server.client()
    control.config_set("tls-auth-clients", "optional")
    assert server.client_without_certificate().ping() and server.client().ping()
    control.config_set("tls-auth-clients", "no")
    assert server.client_without_certificate().ping()
    control.config_set("tls-auth-clients", "yes")
    assert refused(server.client_without_certificate()) and server.client().ping()


def test_certificates_change_at_run_time(server):
    control = server.client()
    sealed = {"tls-key-file": abspath("sealed.key"), "tls-key-file-pass": "secret"}
    try:
        control.config_set("tls-key-file", sealed["tls-key-file"])
    except redis.exceptions.ResponseError as error:
        assert "Unable to update TLS configuration. Check server logs." in str(error)
    else:
        raise AssertionError("the server accepted an encrypted key without its password")
    control.execute_command("CONFIG", "SET", *[word for pair in sealed.items() for word in pair])
    assert server.client().ping()
    # A certificate without a host name; some versions of openssl make it an X.509 version 1 certificate.
    bare = {"tls-cert-file": abspath("bare.crt"), "tls-key-file": abspath("bare.key")}
    control.execute_command("CONFIG", "SET", *[word for pair in bare.items() for word in pair])
    assert server.client(ssl_check_hostname=False).ping() and control.ping()
