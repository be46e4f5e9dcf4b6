"""URLs, TLS, the protocol, and the server for tests."""

import shutil
import socket
import ssl
import subprocess
import traceback
from contextlib import contextmanager
from pathlib import Path

import pytest
import redis

import holdfast_lock
from holdfast_lock import _resp
from holdfast_lock._urls import from_urls
from holdfast_lock.testing import Server


@pytest.mark.parametrize(
    ("urls", "last"),
    [
        ("hold_fast:7/2/", {"host": "hold_fast", "port": 7, "db": 2}),
        ("redis://[::1]:7", {"host": "::1", "port": 7}),
        ("redis://word@h", {"host": "h", "password": "word"}),
        ("a?client_name=x@y,b", {"host": "b", "client_name": "x@y"}),
        (":p?a=b@h", {"host": "h", "password": "p?a=b"}),
        ("u:p://x@h", {"host": "h", "username": "u", "password": "p://x"}),
        ("rediss://:p@a,redis://b", {"host": "b"}),
        ("rediss://a?ssl_ca_certs=ca,b", {"host": "b", "ssl_ca_certs": "ca", "ssl_check_hostname": True}),
        ("unix:///run/a@b?db=2", {"path": "/run/a@b", "db": 2}),
        ("unix://:p@/run/a", {"path": "/run/a", "password": "p"}),
    ],
)
def test_url_is_read(urls, last):
    assert from_urls(urls, {})[-1].settings == last


@pytest.mark.parametrize(
    "rest", ["h:0", "h:65536", "h:x", "h,", "", "[::1", "h?db=hunter2", "h?tls=1", "h?hunter2=1", "h?client_name=a@b"]
)
def test_refused_url_shows_no_password(rest):
    url = f"redis://:hunter2@{rest}"
    with pytest.raises(ValueError, match="URL .: ") as caught:
        from_urls(url, {})
    assert "hunter2" not in "".join(traceback.format_exception(caught.value))


def test_replies_may_arrive_in_any_two_pieces():
    data = b":7\r\n$-1\r\n*2\r\n$4\r\na\r\nb\r\n*0\r\n+OK\r\n*-1\r\n"
    for cut in range(len(data)):
        first, rest = _resp.parse(data[:cut])
        second, rest = _resp.parse(rest + data[cut:])
        assert (first + second, rest) == ([7, None, [b"a\r\nb", []], b"OK", None], b"")


@pytest.fixture(scope="module")
def tls(tmp_path_factory):
    """The URL of a server whose certificate names only 127.0.0.1."""
    folder = tmp_path_factory.mktemp("tls")
    command = "openssl req -x509 -nodes -newkey ed25519 -subj /CN=test -keyout key -out crt -addext"
    extensions = "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"
    subprocess.run([*command.split(), *extensions], cwd=folder, check=True)
    with tls_server(folder, "--tls-auth-clients", "no") as url:
        yield url


@contextmanager
def tls_server(folder, *options):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = str(free.getsockname()[1])
    files = "--tls-cert-file", f"{folder}/crt", "--tls-key-file", f"{folder}/key"
    with Server("--tls-port", port, *files, *options) as server:
        yield f"{server.url.replace('redis', 'rediss').rpartition(':')[0]}:{port}?ssl_ca_certs={folder}/crt"


def test_tls_checks_the_host_name_unless_that_is_turned_off(tls):
    url = tls.replace("127.0.0.1", "localhost")
    with holdfast_lock.connect(url) as locks, pytest.raises(holdfast_lock.Unavailable, match="mismatch"):
        locks.lock("job").acquire()
    for settings in ({"ssl_check_hostname": False}, {"ssl_cert_reqs": "none"}, {"ssl_cert_reqs": None}):
        with holdfast_lock.connect(url, **settings) as locks:
            locks.lock("job").acquire().release()


def test_tls_context_is_built_once_and_again_when_its_files_change(tls, tmp_path, monkeypatch):
    def use():
        with holdfast_lock.connect(f"{url},{url},{url}", ssl_ca_certs=str(ca)) as locks:
            locks.lock("job").acquire().release()

    url, _, trusted = tls.partition("?ssl_ca_certs=")
    ca = tmp_path / "crt"
    loads = []
    monkeypatch.setattr(ssl.SSLContext, "load_default_certs", lambda *_: loads.append(1))

    ca.write_text(Path(trusted).read_text())
    use()
    use()
    assert len(loads) == 1

    command = "openssl req -x509 -nodes -newkey ed25519 -subj /CN=other -keyout key -out crt"
    subprocess.run(command.split(), cwd=tmp_path, check=True)
    pytest.raises(holdfast_lock.Unavailable, use).match("CERTIFICATE_VERIFY_FAILED")

    # In one step, because a probe of the failed client may still read the file.
    shutil.copy(trusted, tmp_path / "next").replace(ca)
    use()
    assert len(loads) == 3


def test_tls_presents_the_certificate_of_the_client(tls, tmp_path):
    crt = Path(tls.partition("?ssl_ca_certs=")[2])
    key = tmp_path / "key"
    command = "openssl pkey -aes256 -passout pass:secret"
    subprocess.run([*command.split(), "-in", crt.with_name("key"), "-out", key], check=True)

    with tls_server(crt.parent, "--tls-ca-cert-file", str(crt)) as url:
        with holdfast_lock.connect(url, ssl_certfile=crt, ssl_keyfile=key, ssl_password="secret") as locks:
            locks.lock("job").acquire().release()
        with holdfast_lock.connect(url) as locks:
            pytest.raises(holdfast_lock.Unavailable, locks.lock("job").acquire)


def test_tls_skips_no_check_that_only_redis_py_implements(tls):
    with holdfast_lock.connect(redis.Redis.from_url(tls, ssl_validate_ocsp=True)) as locks:
        pytest.raises(holdfast_lock.LockError, locks.lock("job").acquire).match("cryptography|ocsp|AIA")


def test_request_may_be_larger_than_the_buffer_of_the_socket(tls, holdfast_url):
    for url in (tls, holdfast_url):
        with holdfast_lock.connect(url, timeout=60) as locks:
            assert locks.holders(8_000_000 * "k") == []


@pytest.mark.parametrize("_run", range(2))
def test_each_test_begins_without_locks(holdfast_locks, _run):
    assert holdfast_locks.try_lock("report", hold_at_least=600).acquire()


def test_server_that_cannot_start_says_why(monkeypatch, tmp_path):
    pytest.raises(RuntimeError, Server("--no-such-option", "1").__enter__).match("no-such-option")
    monkeypatch.setenv("HOLDFAST_BIN", str(tmp_path / "missing"))
    pytest.raises(FileNotFoundError, Server().__enter__).match("HOLDFAST_BIN")
