"""Two instances of docs/examples/shop sell from one stock, while nodes and instances fail."""

import contextlib
import http.client
import json
import os
import signal
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from lib import evidence
from lib.nodes import Cluster
from lib.processes import free_port, running
from lib.waiting import wait_for, wait_until
from spring.builds import SHOP, builds, java

CALLERS, ARTICLES, STOCK = 64, (1, 2), 5000
PATIENCE_S = 300
# A tick each second and a hold that outlasts the test: exactly one report is right, on a machine of any speed.
SETTINGS = ["--holdfast.ttl=4s", "--shop.wait=4m", "--shop.report.cron=* * * * * *", "--shop.report.hold=1h",
            "--spring.lifecycle.timeout-per-shutdown-phase=4m", "--spring.sql.init.mode=never"]


class Instance:
    def __init__(self, stack, command, environment, log):
        self.port, self.log = free_port(), log
        self.process = stack.enter_context(running(
            [*command, f"--server.port={self.port}"], env={**os.environ, **environment},
            stdout=stack.enter_context(log.open("w")), stderr=subprocess.STDOUT))
        evidence.keep_log(log.stem, log)

    def request(self, method, path):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_S)) as connection:
            connection.request(method, path)
            reply = connection.getresponse()
            return reply.status, reply.read().decode().strip()

    def wait_for_health(self, seconds=PATIENCE_S):
        def is_up():
            assert self.process.poll() is None, f"the shop has ended: {self.log.read_text()[-500:]}"
            return json.loads(self.request("GET", "/actuator/health")[1])["components"]["holdfast"]["status"] == "UP"

        wait_until(f"the shop is healthy, see {self.log}", is_up, seconds, pause_s=0.3)


class Trade:
    """Each fault is a method that calls `start` to let the callers begin a batch of purchases."""

    def __init__(self, cluster, database, instances, callers):
        self.cluster, self.database, self.instances, self.callers = cluster, database, instances, callers
        self.confirmed, self.failures = [], []

    def buy(self, number):
        """Repeats a purchase until it is confirmed."""
        for attempt in range(20):
            try:
                instance = self.instances[(number // len(ARTICLES) + attempt) % 2]
                status, text = instance.request("POST", f"/articles/{ARTICLES[number % len(ARTICLES)]}/sales")
            except ConnectionError:
                continue
            if status == 200:
                return self.confirmed.append(text)
            self.failures.append("lost" if status == 503 and "lost" in text else str(status))
        raise AssertionError(f"a purchase fails again and again: {Counter(self.failures)}")

    def batch(self, fault, purchases):
        results = []
        fault(lambda: results.append(self.callers.map(self.buy, range(purchases))))
        list(results[0])

    def holders(self):
        """For each article, the instance that holds its lock, or None. An owner contains the id of its process."""
        owners = [b"".join(self.cluster.leader().ask("HKEYS", f"articles:{article}")) for article in ARTICLES]
        return [next((each for each in self.instances if b":%d:" % each.process.pid in owner), None)
                for owner in owners]

    @contextlib.contextmanager
    def holder_at(self, start, table, statement):
        """Stops the holders of all articles in a statement, and yields the instance that holds the first one."""
        with self.database.locked(table):
            start()
            wait_until(f"the holders are in {statement}", lambda: self.database.waiting(statement) >= len(ARTICLES),
                       PATIENCE_S, pause_s=0.1)
            yield wait_until("an instance holds the lock", lambda: self.holders()[0])

    def kill_leader(self, start):
        self.cluster.wait_for_followers()
        leader, enough = self.cluster.leader(), len(self.confirmed) + 10
        start()
        wait_until("the sales have begun", lambda: len(self.confirmed) >= enough, PATIENCE_S)
        leader.kill()
        self.cluster.leader()
        leader.start(self.cluster.nodes)

    def pause_after_read(self, start):
        self.pause(start, "article", "select%from article%")

    def pause_in_commit(self, start):
        """Hibernate writes after the last check of the lock, so only the database can keep the next holder out."""
        self.pause(start, "sale", "insert into sale%")

    def pause(self, start, table, statement):
        sales = f"sale WHERE article = {ARTICLES[0]}"
        before = self.database.count(sales)
        with self.holder_at(start, table, statement) as paused:
            paused.process.send_signal(signal.SIGSTOP)
            # On a busy machine, some threads run on for a moment.
            os.waitid(os.P_PID, paused.process.pid, os.WSTOPPED)

        def is_overtaken():
            """The next holder has sold, or waits for a row that the paused one has locked."""
            waits = map(self.database.waiting, ("insert into holdfast_fence%", "update article%"))
            return self.database.count(sales) > before or (self.holders()[0] not in (None, paused) and any(waits))

        try:
            wait_until("the other instance has got the lock", is_overtaken, PATIENCE_S, pause_s=0.3)
        finally:
            paused.process.send_signal(signal.SIGCONT)

    def terminate(self, start):
        with self.holder_at(start, "article", "select%from article%") as ending:
            ending.process.terminate()
            wait_until("the shutdown begins", lambda: "graceful shutdown" in ending.log.read_text())
        assert ending.process.wait(PATIENCE_S) == 128 + signal.SIGTERM

    def pay_twice(self, sales):
        def pay(instance, sale):
            wait_until("a callback succeeds", lambda: instance.request("POST", f"/sales/{sale}/payment")[0] == 200)

        for call in [self.callers.submit(pay, instance, sale) for sale in sales for instance in self.instances]:
            call.result()
        assert sorted(self.database.ask("SELECT sale FROM shipment")) == sorted(sales), "not one shipment for a sale"

    def lost_updates(self):
        return sum(abs(int(self.database.ask(f"SELECT stock FROM article WHERE id = {article}")[0]) - STOCK
                       + self.database.count(f"sale WHERE article = {article}")) for article in ARTICLES)


def trade(database_type, fenced, purchases, rounds):
    """Returns a line for the report."""
    command = java(builds.shop(fenced), "shop.ShopApplication", *SETTINGS)
    with (Cluster() as cluster, database_type() as database, ThreadPoolExecutor(CALLERS) as callers,
          contextlib.ExitStack() as stack):
        # Both instances start at once, so neither creates the tables.
        database.ask((SHOP / "src/main/resources/schema.sql").read_text())
        database.create_fence()
        environment = {**database.environment, "HOLDFAST_URL": ",".join(node.address for node in cluster.nodes)}
        instances = [Instance(stack, command, environment, builds.home / f"shop-{number}.log") for number in (1, 2)]
        for instance in instances:
            instance.wait_for_health()
        wait_until("a report keeps its lock", lambda: cluster.leader().ask("PTTL", "report") > 60_000)
        shop = Trade(cluster, database, instances, callers)
        faults = [shop.kill_leader, shop.pause_after_read, shop.pause_in_commit] * rounds
        for fault in faults:
            shop.batch(fault, purchases // (len(faults) + 1))
        shop.pay_twice(shop.confirmed[:CALLERS // 2])
        shop.batch(shop.terminate, purchases - len(shop.confirmed))

        stored, lost = database.ask("SELECT id FROM sale"), shop.lost_updates()
        result = (f"{len(shop.confirmed)} sales confirmed, {len(stored)} stored, {lost} updates of the stock lost; "
                  f"repeated after {dict(Counter(shop.failures))}")
        assert len(stored) == purchases and sorted(stored) == sorted(shop.confirmed), result
        assert (lost == 0) == fenced and "lost" in shop.failures, result
        assert database.count("holdfast_fence") == 0, "rows of the fence are left"
        assert database.count("report") == 1, "the scheduled job has run twice"
        wait_for([b"report"], lambda: cluster.leader().ask("KEYS", "*"))
        return result


def example():
    """The start command and the requests of the manual."""
    with contextlib.ExitStack() as stack:
        environment = {"HOLDFAST_URL": "", "HOLDFAST_PORT": str(free_port())}
        shop = Instance(stack, [SHOP / "run"], environment, builds.home / "example.log")
        stack.callback(shop.process.wait, PATIENCE_S)
        stack.callback(shop.process.terminate)
        shop.wait_for_health(3 * PATIENCE_S)
        sale = shop.request("POST", "/articles/1/sales")[1]
        assert [shop.request("POST", f"/sales/{sale}/payment")[1] for _ in (1, 2)] == ["shipped", "already paid"]
        assert json.loads(shop.request("GET", "/")[1])["shipments"] == 1
        wait_until("a hold is measured",
                   lambda: "Shop.sell" in shop.request("GET", "/actuator/metrics/holdfast.lock.hold")[1])
        assert not (SHOP / "target").exists(), "the build has written into the manual"
