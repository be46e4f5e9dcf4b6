"""A Spring Boot application with a cache, sessions, lock4j and ShedLock follows docs/operating/migration.md under load:
from Redis to three nodes with TLS, and back. Its configuration is that of the guide."""

import contextlib
import http.cookiejar
import os
import re
import subprocess
import threading
import time
import urllib.request
from pathlib import Path

from lib import IS_SHORT, ROOT, evidence
from lib.agent import PATIENT, Agent, error_of
from lib.processes import free_port, running
from lib.secure import PASSWORD, SecureCluster
from lib.waiting import LIMIT_S, wait_until
from migrate.moving import Move, Redis, cluster_options, keys_of, take

SOURCES = Path(__file__).resolve().parent / "shop"
GUIDE = (ROOT / "docs/operating/migration.md").read_text()
IMPORTS = """package shop;
import net.javacrumbs.shedlock.core.*; import net.javacrumbs.shedlock.provider.redis.spring.*;
import org.redisson.api.*; import org.redisson.config.*; import org.redisson.spring.data.connection.*;
import org.springframework.beans.factory.annotation.*; import org.springframework.context.annotation.*;
import org.springframework.data.redis.connection.*;
"""
SETTINGS = ["--spring.session.data.redis.repository-type=indexed",
            "--spring.task.scheduling.shutdown.await-termination=true", "--spring.main.banner-mode=off",
            "--spring.data.redis.repositories.enabled=false"]
JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m", "--enable-native-access=ALL-UNNAMED"]
USER, GUARD, NO_GUARD = (line.replace("PASSWORD", PASSWORD).split()
                         for line in re.findall(r"ACL SETUSER orders [^`\n]+", GUIDE))


def block(language):
    return re.search(rf"(?s)```{language}[^\n]*\n(.*?)```", GUIDE)[1]


class ProtectedRedis(Redis):
    def __init__(self):
        super().__init__("--requirepass", PASSWORD)

    @property
    def url(self):
        return f"redis://:{PASSWORD}@{self.address}"

    def connect(self, timeout=LIMIT_S):
        connection = super().connect(timeout)
        connection.ask("AUTH", PASSWORD)
        return connection


class Shop(contextlib.ExitStack):
    """Two instances, and customers who use both in turn."""

    def __init__(self, client, redis):
        super().__init__()
        self.redis, self.folder, self.instances, self.logs = redis, client.folder("shop"), [], []
        self.counts, self.errors, self.requests = {"order": [], "pay": [], "visit": [], "raise": []}, [], []
        self.jobs, self.is_open = 0, True
        for name in ("orders", "token", "price", "jobs"):
            (self.folder / name).write_text("0")

        jars = client.home / "shop"
        client._once(jars, (SOURCES / "pom.xml").read_text(), lambda: client.fetch(
            ["mvn", "-B", "-q", "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies",
             f"-DoutputDirectory={jars}"], cwd=SOURCES))
        (configuration := self.folder / "LockConfiguration.java").write_text(IMPORTS + block("java"))
        self.old, self.new = (f"{self.folder / name}:{jars}/*" for name in ("old", "new"))
        for name, more in (("old", []), ("new", [configuration])):
            subprocess.run(["javac", "-parameters", "-proc:none", "-cp", f"{jars}/*", "-d", self.folder / name,
                            SOURCES / "Shop.java", *more], check=True)
        (self.folder / "new/application.yml").write_text(block("yaml").replace("old-redis:6379", redis.address))

    def start(self, locks):
        """Without `locks`, it is the shop from before the guide, whose only client uses Redis."""
        port, log = free_port(), self.folder / f"{len(self.logs)}.log"
        old = [f"--spring.data.redis.port={self.redis.port}", f"--spring.data.redis.password={PASSWORD}"]
        options = [f"--locks.url=redis://{locks.address}"] if locks else old
        self.logs.append(log)
        log.touch()
        evidence.keep_log(f"shop {log.stem}", log)
        process = self.enter_context(running(
            ["java", *JVM, "-cp", self.new if locks else self.old, "shop.Shop", f"--server.port={port}",
             "--server.address=127.0.0.1", *SETTINGS, *options],
            stdin=subprocess.PIPE, stdout=self.enter_context(log.open("w")), stderr=subprocess.STDOUT, cwd=self.folder,
            env={**os.environ, "REDIS_PASSWORD": PASSWORD, "CACHE_PASSWORD": PASSWORD}))
        return port, process, log

    def add_instances(self, locks):
        for port, process, log in [self.start(locks), self.start(locks)]:
            wait_until("the shop starts", lambda it=process, log=log: it.poll() or "is ready" in log.read_text(),
                       5 * LIMIT_S)
            assert process.poll() is None, log.read_text()
            self.instances.append((port, process, log))

    def stop_oldest(self):
        _, process, log = self.instances.pop(0)
        if self.is_open:
            self.wait_for_progress()
        process.stdin.close()
        assert process.wait(LIMIT_S) == 0, log.read_text()
        self.jobs += int(re.search(r"jobs: (\d+)", log.read_text())[1])

    def deploy(self, locks):
        """The old and the new instances serve together for a while."""
        self.add_instances(locks)
        self.wait_for_progress()
        self.stop_oldest()
        self.stop_oldest()

    def open(self):
        self.add_instances(None)
        self.callback(setattr, self, "is_open", False)
        for page in ("order", "order", "pay", "pay", "visit", "raise"):
            self.requests.append(done := [])
            self.counts[page].append(done)
            threading.Thread(target=self.browse, args=(page, done), daemon=True, name="customer").start()
        self.wait_for_progress()

    def browse(self, page, done):
        cookies = urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
        browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), cookies)

        def get(path):
            instances = list(self.instances)
            with browser.open(f"http://127.0.0.1:{instances[len(done) % len(instances)][0]}/{path}") as response:
                return response.read()

        while self.is_open:
            try:
                reply = get(page)
                if page in ("visit", "raise"):
                    assert int(reply or get("price")) == len(done) + 1
            except (OSError, AssertionError) as error:
                self.errors.append(f"{page}: {error!r}")
            done.append(page)
            time.sleep(0.3 if IS_SHORT else 0.02)

    def count(self, name):
        return int((self.folder / name).read_text())

    def wait_for_progress(self):
        goals, jobs = [len(done) + 6 for done in self.requests], self.count("jobs")
        wait_until("the customers are served", lambda: self.errors or self.count("jobs") > jobs and all(
            len(done) >= goal for done, goal in zip(self.requests, goals, strict=True)), 3 * LIMIT_S)
        assert not self.errors

    def verify(self):
        self.is_open = False
        wait_until("the customers have left", lambda: all(it.name != "customer" for it in threading.enumerate()))
        while self.instances:
            self.stop_oldest()
        orders = sum(map(len, self.counts["order"]))
        print({page: sum(map(len, done)) for page, done in self.counts.items()}, "jobs:", self.jobs)
        assert not self.errors and (self.count("orders"), self.count("jobs")) == (orders, self.jobs)
        for log in self.logs:
            assert not re.search(r"ERROR|Exception", log.read_text()), log.read_text()


def switch(move, *options):
    """Redisson waits three seconds for a reply. On a busy machine, such a short pause may need several attempts."""
    options = ("--locks-only", "--max-pause", 2, "--watch", 2, *options)
    assert "The checks have passed" in move.switch(*options, "--dry-run")
    wait_until("a switch succeeds", lambda: "Switched" in move.switch(*options, code=None), 3 * LIMIT_S)


def test_shop_moves_its_locks_to_three_nodes_and_back(client):
    with ProtectedRedis() as redis, SecureCluster() as cluster, Shop(client, redis) as shop:
        for server in (redis, cluster.leader()):
            server.ask(*USER)
        shop.open()

        move = Move(redis, cluster, cluster_options(cluster))
        back = move.reverse()
        urls = [f"rediss://{node.address}" for node in cluster.nodes]
        with Agent(urls, "--cacert", cluster.certificates.ca, *PATIENT) as agent:
            with move.proxy:
                assert "uses Redis without the proxy" in move.switch("--locks-only", "--watch", 30, code=1)
                shop.deploy(move.proxy)
                switch(move)
                redis.ask(*GUARD)
                with redis.connect() as rolled_back:
                    rolled_back.ask("AUTH", "orders", PASSWORD)
                    assert "NOPERM" in error_of(take, rolled_back, "payments:1")
                shop.deploy(agent)
                assert "still writes" not in move.proxy.log()
            on_holdfast = keys_of(cluster.leader())
            assert "redisson_lock_token:{payments:1}" in on_holdfast
            assert not [key for key in on_holdfast if key.startswith(("spring:session", "prices"))]

            redis.ask(*NO_GUARD)
            with back.proxy:
                shop.deploy(back.proxy)
                assert "Add --delete-stale" in back.switch("--locks-only", code=1)
                switch(back, "--delete-stale")
                for node in cluster.nodes:
                    node.kill()
                shop.deploy(redis)
        shop.verify()
