"""Changes the secret and the use of TLS node by node, while clients write through all nodes."""

import subprocess
from pathlib import Path

from cluster.load import Load, error_of
from lib.nodes import Cluster
from lib.waiting import wait_until


def secret_rounds(old, new):
    return [["--masterauth", old, "--masterauth-alternate", new],
            ["--masterauth", new, "--masterauth-alternate", old or "nopass"],
            ["--masterauth", new]]


def tls_rounds(folder):
    script = Path(__file__).resolve().parent.parent / "tls" / "certificates"
    subprocess.run([script, folder], check=True, capture_output=True)
    # A node is both a server and a client.
    Path(folder, "node.ext").write_text("extendedKeyUsage=serverAuth,clientAuth\n")
    sign = "openssl x509 -req -in server.csr -CA ca.crt -CAkey ca.key -CAcreateserial -extfile node.ext -out node.crt"
    subprocess.run(sign.split(), cwd=folder, check=True, capture_output=True)
    files = ["--tls-cert-file", f"{folder}/node.crt", "--tls-key-file", f"{folder}/server.key",
             "--tls-ca-cert-file", f"{folder}/ca.crt"]
    optional, uses = ["--tls-cluster-optional", "yes"], ["--tls-cluster", "yes"]
    return [files + optional, files + optional + uses, files + uses]


def refuse_options(load, options, reason):
    """A node with these options gets no access. Then it continues with those that it had."""
    node = load.cluster.nodes[0]
    valid = node.options
    node.terminate()
    node.log_file.unlink()
    load.cluster.restart(node, options)
    wait_until(f"the node logs '{reason}'", lambda: reason in node.log())
    assert error_of(node.connect(20), "EXISTS", "held").startswith("READONLY")
    load.restart([node], valid)


def test_rotation():
    """From no secret to one and to another, then to TLS and back."""
    with Cluster() as cluster, Load(cluster) as load:
        for old, new in ("", "first"), ("first", "second"):
            for options in secret_rounds(old, new):
                load.restart(cluster.nodes, options)
            refuse_options(load, ["--masterauth", old], "another `masterauth`")
        secret, rounds = ["--masterauth", "second"], tls_rounds(cluster.folder)
        for options in rounds:
            load.restart(cluster.nodes, secret + options)
        refuse_options(load, secret, "Cannot reach node")
        for options in rounds[1], rounds[0], []:
            load.restart(cluster.nodes, secret + options)
