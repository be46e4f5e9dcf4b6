"""Installs the recipes, starts them, and reads what they have sold."""

import contextlib
import os
import re
import shutil
import subprocess
import urllib.request
from pathlib import Path
from typing import NamedTuple

from lib import ROOT, evidence
from lib.packages import packages
from lib.processes import dialogue, end_group, free_port, listens, running
from lib.resp import fields
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until

KEY = "stock:apple"
PYTHON_PACKAGES = ("redis==8.2.1", "fastapi==0.171.0", "uvicorn==0.59.1", "django==6.1.4", "gunicorn==27.0.1",
                   "gevent==26.9.0", "pyuwsgi==2.0.31", "celery==5.7.0", "pytest==9.2.0")
PAGES = ("docs/guides/libraries.md", "docs/guides/languages.md", "clients/python/README.md", "clients/node/README.md")
GUNICORN = "gunicorn project --preload --workers 2 --bind 127.0.0.1:{port}"
WEB_SERVERS = {
    "fastapi": "uvicorn api:app --port {port} --log-level warning",
    "django-threads": f"{GUNICORN} --threads 4",
    "django-gevent": f"{GUNICORN} -k gevent --config patch_first.py",
    "django-uwsgi": "pyuwsgi --master --processes=2 --enable-threads --module=project --http-socket=127.0.0.1:{port}",
    "express": "node server.mjs",
}


class Entry(NamedTuple):
    program: str
    step: str
    token: str


def install(client):
    """Returns a directory with all recipes, and that of the programs of their Python environment."""
    folder = client.folder("shop")
    shutil.copytree(Path(__file__).with_name("shop"), folder, dirs_exist_ok=True)
    for path in PAGES:
        page = (ROOT / path).read_text()
        for name, code in re.findall(r'(?ms)^```\w+ title="(.+?)"\n(.*?)^```$', page):
            (folder / name).write_text(code)
    client.fetch(["npm", "install", "--prefix", folder, "--prefer-offline", "--no-audit", "--no-fund", "express@5.3.0",
                  "redis@6.4.0", packages.node_tarball()])
    return folder, packages.python_with_wheel("recipes", *PYTHON_PACKAGES).parent


class Deployment(contextlib.ExitStack):
    """The programs of one scenario. They end with the `with` block."""

    def __init__(self, folder, scripts, cluster):
        super().__init__()
        self.folder, self.cluster, self.processes = folder, cluster, {}
        self.environment = {**os.environ, "PATH": f"{scripts}:{os.environ['PATH']}", "PYTHONPATH": "", "HOME": folder,
                            "REDIS_URL": f"redis://{cluster.nodes[0].address}",
                            "HOLDFAST_URL": ",".join(f"redis://{node.address}" for node in cluster.nodes)}
        (folder / "journal").write_text("")

    def start(self, name, command, **variables):
        with (self.folder / f"{name}.log").open("w") as log:
            self.processes[name] = self.enter_context(running(
                command.split(), cwd=self.folder, env={**self.environment, "PROGRAM": name, **variables},
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True))
        evidence.keep_log(name, log.name)
        self.callback(end_group, self.processes[name])
        return self.processes[name]

    def output(self, name):
        return (self.folder / f"{name}.log").read_text()

    def serve(self, name):
        """Starts a web server. Returns a function that places one order, and raises unless that succeeds."""
        port = free_port()
        self.start(name, WEB_SERVERS[name].format(port=port), PORT=str(port))
        wait_until(f"{name} listens", lambda: listens(port))
        browser = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        return lambda: browser.open(f"http://127.0.0.1:{port}/orders/apple", b"", LIMIT_S).read()

    def celery(self):
        """Like `serve`. The broker is a server of its own, so that a fault hits only the locks."""
        broker = f"redis://{self.enter_context(Server()).address}"
        self.environment.update(BROKER_URL=broker, CELERY_RESULT_BACKEND=broker)
        self.start("celery", "celery --app tasks worker --concurrency 2 --without-mingle")
        send = self.enter_context(dialogue(["python", "send_tasks.py"], cwd=self.folder, env=self.environment))

        def order(soft_time_limit=120, expected="SUCCESS"):
            assert expected in (result := send(soft_time_limit)), result

        return order

    @contextlib.contextmanager
    def pause(self):
        """No sale ends inside this block."""
        (self.folder / "pause").touch()
        try:
            yield
        finally:
            (self.folder / "pause").unlink()

    def journal(self):
        return [Entry(*line.split()) for line in (self.folder / "journal").read_text().split("\n")[:-1]]

    def sales(self):
        """The program of each sale. Fails if two sales overlap, one is incomplete, or the tokens do not grow."""
        journal = self.journal()
        for begin, end in zip(journal[::2], journal[1::2], strict=True):
            assert begin.step == "begin" and end == begin._replace(step="end"), f"{begin} overlaps {end}"
        tokens = [int(entry.token) for entry in journal[::2]]
        assert tokens == sorted(set(tokens)), "the tokens do not grow"
        return [entry.program for entry in journal[::2]]

    def lock(self, key=KEY):
        """The reply of LOCKS GET; empty if the key has neither a holder nor a waiter."""
        reply = wait_until("the leader replies", lambda: [self.cluster.leader().ask("LOCKS", "GET", key)])[0] or []
        return fields(reply)

    def wait_for_waiters(self, count, key=KEY):
        wait_until(f"{count} owners wait", lambda: self.lock(key).get("waiters") == count, pause_s=0.1)

    def assert_no_lock(self):
        # Much less than a lease, which would end a forgotten lock too.
        wait_until(lambda: f"no lock is left: {self.lock()}", lambda: not self.lock(), seconds=5)
