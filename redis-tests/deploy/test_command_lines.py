"""The image with the commands and the environment that Compose files, Testcontainers and the services of a CI give to
the images of Redis and Valkey."""

import re
from pathlib import Path

import pytest
import redis
import yaml
from deploy.containers import Container, Machine
from lib import ROOT
from lib.image import output
from lib.waiting import LIMIT_S, wait_until

MANUAL = ROOT / "docs/operating/install.md"
OPEN = {"HOLDFAST_PROTECTED_MODE": "no"}
# The command, more of the environment, and whether the server has a journal.
SERVERS = [
    ([], {}, True),
    (["redis-server"], {}, True),
    (["redis-server", "--appendonly", "yes"], {}, True),
    (["valkey-server", "--save", "60", "1", "--loglevel", "notice"], {}, True),
    (["redis-server", "/etc/redis/redis.conf"], {}, True),
    (["/etc/redis/redis.conf"], {}, True),
    (["/etc/redis/settings"], {}, True),
    (["sh", "-c", 'exec redis-server --save "$POINTS"'], {"POINTS": "60 1"}, True),
    (["--save", "", "--save", "60", "1"], {}, True),
    (["--save", "60", "1"], {"HOLDFAST_SAVE": '""'}, True),
    (["--save", "", "--appendonly", "yes"], {}, True),
    (["--save", ""], {"HOLDFAST_APPENDONLY": "yes"}, True),
    (["--save", "", "--cluster-nodes", "127.0.0.1", "--masterauth", "a-secret-of-the-nodes"], {}, True),
    ([], {"REDIS_ARGS": "--save 60 1 --appendonly no"}, True),
    ([], {"VALKEY_EXTRA_FLAGS": '--save ""'}, True),
    (["--save", ""], {}, False),
    (["holdfast", "--save="], {}, False),
    (["redis-server", "--save", "--maxclients", "100"], {}, False),
    (["redis-server", "/etc/redis/redis.conf", "--save", ""], {}, False),
    (["sh", "-c", 'exec valkey-server --save ""'], {}, False),
    ([], {"HOLDFAST_SAVE": '""'}, False),
]


def run(machine, command, environment, volume=None):
    files = machine.new_folder()
    # Docker Desktop makes each mounted file executable.
    for name, mode in {"redis.conf": 0o755, "settings": 0o644}.items():
        (files / name).write_text("appendonly no\n")
        (files / name).chmod(mode)
    volume = volume or machine.image.fill_volume(machine.new_folder())
    return Container(machine, environment, [(volume, "/data", False), (files, "/etc/redis", True)], command)


def connect(container):
    wait_until("the server is ready", lambda: "Ready to accept connections" in container.log() or not container.runs())
    assert container.runs(), container.log()
    return redis.Redis(container.address)


def journal_unless_told_to_save_nothing(client, machine):
    for command, environment, has_journal in SERVERS:
        with client.check(f"{command} {environment}"):
            volume = machine.image.fill_volume(machine.new_folder())
            container = run(machine, command, OPEN | environment, volume)
            assert connect(container).ping()
            container.stop(LIMIT_S)
            assert (volume / "appendonlydir").exists() if has_journal else not any(volume.iterdir())


def other_programs_and_subcommands(_, machine):
    for command, status, text in [(["sh", "-c", 'echo "$0"; exit 3', "a  b"], 3, "a  b"),
                                  (["valkey-cli", "--version"], 0, "redis-cli"),
                                  (["redis-server", "--version"], 0, "holdfast_version"),
                                  (["help", "lock"], 0, "Usage: holdfast lock")]:
        container = run(machine, command, {})
        assert container.process.wait(LIMIT_S) == status and text in container.log(), container.log()


def refusal_without_a_password(_, machine):
    container = run(machine, ["redis-server"], {})
    with pytest.raises(redis.RedisError, match="HOLDFAST_PROTECTED_MODE=no"):
        connect(container).ping()
    wait_until("the log names it too", lambda: "HOLDFAST_PROTECTED_MODE=no" in container.log())


def public_certificates(_, machine):
    """No public server is in reach, so the CA of the test joins those of the image."""
    bundle, files = "/etc/ssl/certs/ca-certificates.crt", machine.new_folder()
    public = Path(f"{machine.image.root}{bundle}").read_text()
    assert public.count("BEGIN CERTIFICATE") > 100

    output(ROOT / "redis-tests/tls/certificates", files)
    output("chmod", "-R", "a+r", files)
    (files / "bundle").write_text(public + (files / "ca.crt").read_text())
    options = ["--port", "0", "--tls-port", "6379", "--tls-cert-file", "/tls/server.crt", "--tls-key-file",
               "/tls/server.key", "--tls-auth-clients", "no", "--save", ""]
    for mounts, status, text in [([], 69, "certificate"), ([(files / "bundle", bundle, True)], 0, "")]:
        container = Container(machine, {}, [(files, "/tls", True), *mounts], options)
        connect(container)
        done = container.execute(["holdfast", "lock", "--url", "rediss://127.0.0.1", "-n", "job", "--", "true"])
        assert done.returncode == status and text in done.stderr, done


def examples_of_the_manual(_, machine):
    examples = MANUAL.read_text().split("### Testcontainers")[1]
    java, workflow = (re.search(rf"(?s)```{language} title=.*?\n(.*?)```", examples)[1]
                      for language in ("java", "yaml"))
    command, variable = (re.findall(r'"(.*?)"', re.search(rf"\.{name}\(.*", java)[0])
                         for name in ("withCommand", "withEnv"))
    for arguments, environment in [(command, dict([variable])),
                                   ([], yaml.safe_load(workflow)["services"]["redis"]["env"])]:
        volume = machine.image.fill_volume(machine.new_folder())
        container = run(machine, arguments, environment, volume)
        assert connect(container).lock("orders:42", timeout=60).acquire(blocking=False)
        assert container.execute(machine.image.health_check).returncode == 0
        assert not any(volume.iterdir())


@pytest.mark.forked
@pytest.mark.parametrize("scenario", [journal_unless_told_to_save_nothing, other_programs_and_subcommands,
                                      refusal_without_a_password, public_certificates, examples_of_the_manual])
def test_image(client, image, scenario):
    with Machine(client.folder("machine"), image) as machine:
        scenario(client, machine)
