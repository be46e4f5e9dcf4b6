"""The table of URLs, which all clients read alike. Each address in it is a server that this file starts."""

import contextlib
import socketserver
import subprocess
import tempfile
import threading
from typing import NamedTuple

from lib import ROOT
from lib.processes import free_port
from lib.resp import fields
from lib.server import Server
from libraries.stage import Stage

PASSWORD = "hunter2"


class Reads(NamedTuple):
    """The lock is taken in this database, as this user."""

    db: int = 0
    user: str = "default"


class Refuses(NamedTuple):
    advice: str = "redis"


# {h}, {tls} and {path} are addresses of one server. {down} closes each connection.
PLAIN = {
    "{h}": Reads(),
    "redis://{h}": Reads(),
    "redis://{h}/": Reads(),
    "REDIS://{h}": Reads(),
    "{down} , {h}": Reads(),
    "{h}/2": Reads(2),
    "redis://{h}/2": Reads(2),
    "redis://{down}/2,{h}/2": Reads(2),
    "redis://{h}/0,{h}": Reads(),
    "redis://{h}?db=2": Reads(2),
    "redis://{down}?db=2,{h}": Reads(2),
    "redis://{down}/2,redis://{h}/?db=2": Reads(2),
    "unix://{path}": Reads(),
    "unix://{path},{h}": Reads(),
    "unix://app:{pw}@{path}": Reads(user="app"),
    "unix://{path}?db=2": Reads(2),
    "valkey://{h}": Reads(),
    "redis://app:{pw}@{h}": Reads(user="app"),
    "app:{pw}@{h}": Reads(user="app"),
    "redis://app:p%40%2C@{h}": Reads(user="app"),
    "redis://app:x%2Cy%25@{h}": Reads(user="app"),
    "redis://app:p?a=b@{h}": Reads(user="app"),
    "redis://app:p@{h}/s#w^o%r+d:?@{h}/2": Reads(2, "app"),
    "redis://app:{pw}@{down},{h}": Reads(user="app"),
    "redis://app:{pw}@{down},redis://{h}": Reads(user="app"),
    "redis://nobody:wrong@{down},redis://app:{pw}@{h}": Reads(user="app"),
    "redis://open:@{h}": Reads(user="open"),
    "redis://app:{pw}@{h}?db=x": Refuses(),
    "redis://app:{pw}@{h}#x": Refuses(),
    "redis://{pw}@{h}?name=b@{down}": Refuses(),
    "redis://{pw}@{h}/db2": Refuses(),
    "redis://app:{pw}@{h}/db2": Refuses(),
    "redis://app:{pw}@{h}/-1": Refuses(),
    "redis://app:{pw}@{h}/2/3": Refuses(),
    "redis://app:{pw}@{h}/1?db=2": Refuses(),
    "redis://app:{pw}@{h}/1,{h}/2": Refuses("database"),
    "redis://app:{pw}@{h},{h}/2": Refuses("database"),
    "redis://app:{pw}@{h}/2,{h}": Refuses("database"),
    "redis://app:{pw}@{h}?ssl=true": Refuses("rediss://"),
    "redis://app:{pw}@{h}?tls=true": Refuses("rediss://"),
    "redis://app:{pw}@{h}?sslmode=require": Refuses("rediss://"),
    "http://app:{pw}@{h}": Refuses(),
    # No part of a password may become a host.
    "redis://{down},{pw}@{h}": Refuses("%2C"),
    "redis://app:{pw},x@{h}": Refuses("%2C"),
    "redis://app:a@{down},{down},{pw}@{h}": Refuses("%2C"),
    "redis://{down},app:{pw}@{h}": Refuses("its own login"),
    "{h},password={pw}": Refuses(),
    "{h},password={pw}@{down}": Refuses(),
    "password={pw}@{down},{h}": Refuses(),
    "redis://localhost;password={pw}": Refuses(),
    "redis://{h}?password={pw}": Refuses("PASSWORD@"),
    "redis://{h}?password={pw},{down}": Refuses("PASSWORD@"),
    "redis://[::1]?password={pw}@{down}": Refuses("PASSWORD@"),
}
WITH_TLS = {
    "rediss://{tls}": Reads(),
    "rediss://app:{pw}@{down}/2,{tls}/2": Reads(2, "app"),
    "valkeys://app:{pw}@{down},{tls}": Reads(user="app"),
}
# The user `default` of {closed} needs a password, and its ACL LOG must stay empty.
LONE_WORDS = {
    "redis://{pw}@{closed}": Reads(),
    "{pw}@{closed}/2": Reads(2),
    "redis://:{pw}@{closed}": Reads(),
    "redis://p%40%2C@{closed}": Reads(),
    "redis:///a+b?c#d=@{closed}": Reads(),
    "redis://{pw}@{down},{closed}": Reads(),
}
# The client also gets PASSWORD separately.
WITH_PASSWORD = {
    "redis://{closed}": Reads(),
    "redis://app@{closed}": Reads(user="app"),
    "redis://app@{down},{closed}": Reads(user="app"),
    "redis://app:@{down},{closed}": Reads(user="app"),
    "redis://other:own@{closed}": Reads(user="other"),
    "redis://other:own@{down},{closed}": Reads(user="other"),
}


@contextlib.contextmanager
def closing_address():
    with socketserver.TCPServer(("127.0.0.1", 0), socketserver.BaseRequestHandler) as listener:
        threading.Thread(target=listener.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{listener.server_address[1]}"
        finally:
            listener.shutdown()


class Table(contextlib.ExitStack):
    """The servers of the table. All libraries share them."""

    def __enter__(self):
        self.files = self.enter_context(tempfile.TemporaryDirectory())
        subprocess.run([ROOT / "redis-tests" / "tls" / "certificates", self.files], check=True)
        path = f"{self.files}/socket"
        self.server, tls = self.start_server("server", "--unixsocket", path)
        _, self.misnamed = self.start_server("elsewhere")
        self.closed = self.enter_context(Server("--requirepass", PASSWORD))
        self.names = {"h": self.server.address, "tls": tls, "path": path, "pw": PASSWORD,
                      "closed": self.closed.address, "down": self.enter_context(closing_address())}
        passwords = [PASSWORD, "p@,", "x,y%", "p?a=b", f"p@{self.server.address}/s#w^o%r+d:?"]
        for server, user, rules in [(self.server, "app", [f">{each}" for each in passwords]),
                                    (self.server, "open", ["nopass"]),
                                    (self.closed, "default", [">p@,", ">/a+b?c#d="]),
                                    (self.closed, "app", [f">{PASSWORD}"]), (self.closed, "other", [">own"])]:
            self.ask(server, "ACL", "SETUSER", user, "on", "~*", "&*", "+@all", *rules)
        return self

    def start_server(self, certificate, *options):
        port, stem = free_port(), f"{self.files}/{certificate}"
        server = Server("--tls-port", port, "--tls-cert-file", f"{stem}.crt", "--tls-key-file", f"{stem}.key",
                        "--tls-auth-clients", "no", *options)
        return self.enter_context(server), f"127.0.0.1:{port}"

    def ask(self, server, *words):
        with server.connect() as connection:
            if server is self.closed:
                connection.ask("AUTH", PASSWORD)
            return connection.ask(*words)

    def play(self, library, check):
        with check(f"{library.name}: reads the table of URLs"), Stage(library, [self.server]) as stage:
            secure = stage.start(f"rediss://{self.misnamed}", DRIVER_CA=f"{self.files}/ca.crt")
            with check(f"{library.name}: refuses the certificate of another host"):
                secure.lock(stage.key()).fails("unavailable")
            groups = [(stage.driver, PLAIN | LONE_WORDS), (secure, WITH_TLS)]
            if "password" not in library.lacks:
                groups.append((stage.start(self.closed.address, DRIVER_PASSWORD=PASSWORD), WITH_PASSWORD))
            for driver, rows in groups:
                for url, result in rows.items():
                    with check(f"{library.name}: {url}"):
                        self.play_row(stage, driver, url.format(**self.names), result)
            assert not self.ask(self.closed, "ACL", "LOG")

    def play_row(self, stage, driver, url, result):
        if url.startswith("unix:") and "unix" in stage.library.lacks:
            result = Refuses("")
        if isinstance(result, Refuses):
            text = driver.begin("connect", url).fails("other")
            assert result.advice in text and PASSWORD not in text, text
            return
        key = stage.key()
        driver.connect(url).lock(key, wait_s=30).held().release()
        server = self.closed if self.closed.address in url else self.server
        (hold,) = map(fields, self.ask(server, "LOCKS", "HISTORY", "MATCH", key))
        assert (hold["db"], hold["by-user"].decode()) == (result.db, result.user), hold
