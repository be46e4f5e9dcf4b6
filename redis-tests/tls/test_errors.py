"""A TLS error names its cause and its remedy: on the command line, and in the logs of the agent and the server."""

import subprocess
from pathlib import Path

import pytest
from lib import BINARY
from lib.agent import Agent
from lib.processes import free_port
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until

pytestmark = pytest.mark.gate


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    made = tmp_path_factory.mktemp("certificates")
    subprocess.run([Path(__file__).with_name("certificates"), made], check=True)
    sign = "openssl x509 -req -CA ca.crt -CAkey ca.key"
    for command in ("openssl req -x509 -nodes -newkey ed25519 -subj /CN=localhost -keyout self.key -out self.crt",
                    f"{sign} -in server.csr -extfile server.ext -days 0 -out old.crt",
                    "cp server.key old.key"):
        subprocess.run(command.split(), cwd=made, check=True, capture_output=True)
    return made


def tls_options(folder, name):
    return ["--tls-ca-cert-file", folder / "ca.crt", "--tls-cert-file", folder / f"{name}.crt",
            "--tls-key-file", folder / f"{name}.key"]


def wait_for_log(process, text):
    wait_until(lambda: f"{text!r} is in:\n{process.log()}", lambda: text in process.log_file.read_text())


@pytest.mark.parametrize(("served", "trusted", "own", "client_says", "server_says"), [
    ("self", "self", "client", "-addext basicConstraints=CA:FALSE", "refuses the certificate in `tls-cert-file`"),
    ("server", "self", "client", "Pass its CA with --cacert", "Give that CA to the client"),
    ("elsewhere", "ca", "client", "Use a host name from its subjectAltName", "the right host names"),
    ("server", "ca", None, "Give --cert and --key", "set `tls-auth-clients no`"),
    ("server", "ca", "server", "a client clientAuth", "it is meant for another use"),
    ("old", "ca", "client", "it has expired. Renew it", "as expired"),
])
def test_both_sides_explain_a_refused_certificate(folder, served, trusted, own, client_says, server_says):
    def audit():
        command = [BINARY, "audit", "--duration", "1ms", "--url", url, *options]
        return subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S, check=False).stderr

    port = free_port()
    url = f"rediss://127.0.0.1:{port}"
    options = ["--cacert", folder / f"{trusted}.crt"]
    if own:
        options += ["--cert", folder / f"{own}.crt", "--key", folder / f"{own}.key"]

    with Server("--tls-port", port, *tls_options(folder, served)) as server:
        # A reset can overtake the server's alert, and the old certificate is valid for its first second.
        wait_until(lambda: f"{client_says!r} is in {audit()}", lambda: client_says in audit())
        with Agent([url], *options) as agent:
            wait_for_log(agent, client_says)
        wait_for_log(server, server_says)


def test_node_explains_a_self_signed_certificate(folder):
    node = Server("--tls-cluster", "yes", *tls_options(folder, "self"))
    node.options += ["--cluster-nodes", f"{node.address},127.0.0.1:{free_port()},127.0.0.1:{free_port()}"]
    node.answers = node.runs
    with node:
        wait_for_log(node, "-addext basicConstraints=CA:FALSE")


@pytest.mark.parametrize(("cipher", "password", "expected"), [
    ("-v2 des3", "secret", "The settings are valid"),
    ("-v2 aes128 -v2prf hmacWithSHA1", "secret", "The settings are valid"),
    ("-v2 des3 -v2prf hmacWithSHA1", "wrong", "tls-key-file-pass does not decrypt it"),
    ("-v1 PBE-SHA1-3DES", "secret", "convert it with `openssl pkcs8 -topk8`"),
    ("-v2 camellia128", "secret", "convert it with `openssl pkcs8 -topk8`"),
])
def test_encrypted_key_is_read_or_refused_for_the_true_reason(folder, tmp_path, cipher, password, expected):
    key = tmp_path / "encrypted.key"
    subprocess.run(["openssl", "pkcs8", "-topk8", *cipher.split(), "-in", folder / "server.key",
                    "-passout", "pass:secret", "-out", key], check=True)
    command = [BINARY, "--check-config", "--dir", tmp_path, "--tls-port", str(free_port()),
               *tls_options(folder, "server"), "--tls-key-file", key, "--tls-key-file-pass", password]
    checked = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S, check=False)
    assert expected in checked.stdout + checked.stderr
