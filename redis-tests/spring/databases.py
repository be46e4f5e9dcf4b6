"""Installs and starts PostgreSQL, MariaDB and MySQL, each with an empty database on a free port."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from lib import ROOT
from lib.processes import free_port, running
from lib.waiting import LIMIT_S, wait_until
from spring.builds import builds


class Database(contextlib.ExitStack):
    """Use it with `with`. Without `durable`, a commit does not wait for the disk."""

    # PostgreSQL and MariaDB refuse to run as root.
    instead_of_root = "nobody"

    def __init__(self, durable=False):
        super().__init__()
        self.durable, self.port = durable, str(free_port())

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            user = self.instead_of_root if os.geteuid() == 0 else None
            if user:
                shutil.chown(folder, user)
            log = stack.enter_context((folder / "log").open("w"))
            options = {"user": user, "cwd": folder, "stdout": log, "stderr": log}
            initialize, serve = self.commands(folder / "data")
            assert subprocess.call(initialize, **options) == 0, (folder / "log").read_text()
            server = stack.enter_context(running(serve, **options))
            stack.callback(server.wait, LIMIT_S)
            stack.callback(server.send_signal, signal.SIGQUIT)
            wait_until(lambda: f"{self.name} answers: {(folder / 'log').read_text()}",
                       lambda: self.ask("SELECT 1"), pause_s=0.2)
            self.push(stack.pop_all())
        return self

    @property
    def environment(self):
        return {"SPRING_DATASOURCE_URL": f"jdbc:{self.name}://127.0.0.1:{self.port}/{self.schema}?user=shop",
                "SPRING_SQL_INIT_PLATFORM": self.name}

    def ask(self, statements):
        """Returns the lines of the result."""
        done = subprocess.run(self.shell(), input=statements, capture_output=True, text=True, timeout=LIMIT_S,
                              check=False)
        if done.returncode != 0:
            raise OSError(done.stderr)
        return done.stdout.splitlines()

    def create_fence(self):
        self.ask((ROOT / f"clients/spring/src/main/resources/holdfast/fence-{self.name}.sql").read_text())

    def count(self, rows):
        return int(self.ask(f"SELECT COUNT(*) FROM {rows}")[0])

    def waiting(self, pattern):
        """The number of statements like `pattern` that wait for a lock of the database."""
        return self.count(f"{self.waits} LIKE '{pattern}'")

    @contextlib.contextmanager
    def locked(self, table):
        """Blocks all statements on `table`."""
        with running(self.shell(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as session:
            print(self.lock % table, "SELECT 1;", file=session.stdin, flush=True)
            assert session.stdout.readline() == "1\n"
            yield


class PostgreSQL(Database):
    name, schema = "postgresql", "postgres"
    lock = "BEGIN; LOCK TABLE %s;"
    waits = "pg_stat_activity WHERE wait_event_type = 'Lock' AND LOWER(query)"

    def commands(self, data):
        versions = Path("/usr/lib/postgresql")
        if not any(versions.glob("*/bin/initdb")):
            subprocess.run([ROOT / ".ci/install", "initdb:postgresql"], check=True)
        self.programs = max(versions.glob("*/bin/initdb")).parent
        return ([self.programs / "initdb", "--auth=trust", "--username=shop", "--no-sync", "--no-locale", "-EUTF8",
                 data],
                [self.programs / "postgres", "-D", data, "-h", "127.0.0.1", "-p", self.port, "-k", data,
                 f"--fsync={self.durable}"])

    def shell(self):
        return [self.programs / "psql", "-XqAt", "-vON_ERROR_STOP=1", "-h127.0.0.1", "-p", self.port, "-Ushop",
                self.schema]


class MariaDB(Database):
    name, schema = "mariadb", "test"
    lock = "LOCK TABLES %s WRITE;"
    waits = "information_schema.processlist WHERE time_ms > 300 AND LOWER(info)"

    def commands(self, data):
        subprocess.run([ROOT / ".ci/install", "mariadbd:mariadb-server-core", "mariadb:mariadb-client-core"],
                       check=True)
        options = ["--no-defaults", f"--datadir={data}", "--innodb-log-file-size=16M"]
        return (["mariadb-install-db", *options, "--force"],
                ["/usr/sbin/mariadbd", *options, "--bind-address=127.0.0.1", f"--port={self.port}",
                 f"--socket={data}/socket", "--skip-grant-tables",
                 f"--innodb-flush-log-at-trx-commit={int(self.durable)}"])

    def shell(self):
        return ["mariadb", "--no-defaults", "-BNn", "-h127.0.0.1", "-P", self.port, "-ushop", self.schema]


class MySQL(Database):
    name, schema = "mysql", "shop"
    # Its binaries are in the checkout, which another user may be unable to read.
    instead_of_root = None

    def commands(self, data):
        self.programs = builds.mysql()
        setup = data.with_name("setup.sql")
        setup.write_text("CREATE DATABASE shop;\nCREATE USER shop;\nGRANT ALL ON *.* TO shop;\n")
        server = [self.programs / "mysqld", "--no-defaults", f"--datadir={data}", "--innodb-redo-log-capacity=16M",
                  "--performance-schema=OFF", "--skip-log-bin", *["--user=root"] * (os.geteuid() == 0)]
        return ([*server, "--initialize-insecure", f"--init-file={setup}"],
                [*server, "--bind-address=127.0.0.1", f"--port={self.port}", f"--socket={data}/socket", "--mysqlx=OFF",
                 f"--innodb-flush-log-at-trx-commit={int(self.durable)}"])

    def shell(self):
        return [self.programs / "mysql", "--no-defaults", "-BNn", "-h127.0.0.1", "-P", self.port, "-ushop", self.schema]
