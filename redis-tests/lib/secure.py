"""Nodes with TLS on all ports and a password, as the production guide sets them up."""

import ssl
import subprocess
from pathlib import Path

from lib.nodes import Cluster, Node
from lib.processes import free_port
from lib.resp import Connection

PASSWORD = "secret"


class Certificates:
    """A CA, and one certificate for all `hosts`."""

    def __init__(self, folder, hosts=("127.0.0.1",)):
        self.ca, ca_key, cert, key = (Path(folder, name) for name in ("ca.crt", "ca.key", "node.crt", "node.key"))
        new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        names = ",".join(f"IP:{host}" for host in hosts)
        for more in (["-subj", "/CN=ca", "-keyout", ca_key, "-out", self.ca, "-addext", "keyUsage=keyCertSign"],
                     ["-subj", "/CN=node", "-keyout", key, "-out", cert, "-CA", self.ca, "-CAkey", ca_key,
                      "-addext", f"subjectAltName={names}", "-addext", "basicConstraints=CA:FALSE"]):
            subprocess.run([*new, *more], check=True, capture_output=True)
        self.context = ssl.create_default_context(cafile=self.ca)
        self.options = ["--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", self.ca,
                        "--tls-auth-clients", "no"]

    def node_options(self, port):
        return [*self.options, "--port", 0, "--tls-port", port, "--tls-cluster", "yes", "--tls-sentinel", "yes",
                "--requirepass", PASSWORD, "--masterauth", PASSWORD]

    def log_in(self, port, host, timeout):
        connection = Connection(port, host, timeout, self.context)
        connection.ask("AUTH", PASSWORD)
        return connection


class SecureNode(Node):
    def __init__(self, directory, certificates):
        super().__init__(directory, "127.0.0.1", free_port())
        self.certificates, self.options = certificates, certificates.node_options(self.port)

    def connect(self, timeout=3.0):
        return self.certificates.log_in(self.port, self.host, timeout)

    def connect_to_sentinel(self, timeout=20.0):
        return self.certificates.log_in(self.sentinel_port, self.host, timeout)


class SecureCluster(Cluster):
    def make_nodes(self):
        self.certificates = Certificates(self.folder)
        return [SecureNode(Path(self.folder, str(number)), self.certificates) for number in (1, 2, 3)]


def make_certificate(cert, key, names="DNS:localhost"):
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=test", "-out", cert,
                    "-keyout", key, "-addext", f"subjectAltName={names}", "-addext", "basicConstraints=CA:FALSE"],
                   check=True, capture_output=True)
