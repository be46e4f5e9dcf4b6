"""What several tests do with a release."""

import secrets

from kubernetes import kube

LONG_LOCK = "LOCK long {} PX 7200000"


class LongLock:
    """A lock whose lease outlasts each outage."""

    def __init__(self, release):
        self.release, self.token = release, release.redis_cli(LONG_LOCK.format("holder"))
        assert self.token.isdigit(), self.token

    def check(self):
        assert self.release.redis_cli(LONG_LOCK.format("other")) == ""
        assert self.release.redis_cli(LONG_LOCK.format("holder")) == self.token


def back_up(release):
    """Starts the scheduled Job now, and returns its log."""
    job = f"backup-{secrets.token_hex(2)}"
    release.kubectl("create", "job", job, f"--from=cronjob/{release.name}-backup")
    release.kubectl("wait", f"job/{job}", "--for=condition=Complete", f"--timeout={kube.LIMIT_S}s")
    return release.kubectl("logs", f"job/{job}")
