"""What several tests of the agent share."""

import subprocess
import urllib.error

from lib.resp import ErrorReply


def error_of(call, *arguments):
    try:
        reply = call(*arguments)
    except (ErrorReply, ConnectionError, urllib.error.HTTPError) as error:
        return str(error)
    raise AssertionError(f"{arguments} returned {reply}")


def make_certificate(cert, key, names="DNS:localhost"):
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=test", "-out", cert,
                    "-keyout", key, "-addext", f"subjectAltName={names}", "-addext", "basicConstraints=CA:FALSE"],
                   check=True, capture_output=True)
