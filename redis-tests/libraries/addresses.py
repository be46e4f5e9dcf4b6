"""The table of URLs, which all clients read alike. Each address in it is a server that this file starts."""

import contextlib
import socketserver
import subprocess
import tempfile
import threading
from typing import NamedTuple

from lib import ROOT
from lib.processes import free_port
from lib.server import Server
from libraries.stage import Stage, fields

PASSWORD = "hunter2"


class Reads(NamedTuple):
    """The lock is taken in this database, as this user. A client whose URL_FORMS lack `form` must refuse the URL."""

    db: int = 0
    user: str = "default"
    form: str = ""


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
    "redis://{h}?db=2": Reads(2, form="?db"),
    "unix://{path}": Reads(form="unix"),
    "unix://{path},{h}": Reads(form="unix"),
    "unix://app:{pw}@{path}": Reads(user="app", form="unix"),
    "unix://{path}?db=2": Reads(2, form="unix?db"),
    "valkey://{h}": Reads(form="valkey"),
    "redis://app:{pw}@{h}": Reads(user="app"),
    "app:{pw}@{h}": Reads(user="app"),
    "redis://app:p%40%2C@{h}": Reads(user="app"),
    "redis://app:x%2Cy%25@{h}": Reads(user="app"),
    "redis://app:p?a=b@{h}": Reads(user="app"),
    "redis://app:p@{h}/s#w^o%r+d:?@{h}/2": Reads(2, "app"),
    "redis://app:{pw}@{down},{h}": Reads(user="app"),
    "redis://app:{pw}@{down},redis://{h}": Reads(user="app"),
    "redis://nobody:wrong@{down},app:{pw}@{h}": Reads(user="app"),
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
}
WITH_TLS = {
    "rediss://{tls}": Reads(),
    "rediss://app:{pw}@{down}/2,{tls}/2": Reads(2, "app"),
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
        self.names = {"h": self.server.address, "tls": tls, "path": path, "pw": PASSWORD,
                      "down": self.enter_context(closing_address())}
        passwords = [PASSWORD, "p@,", "x,y%", "p?a=b", f"p@{self.server.address}/s#w^o%r+d:?"]
        self.server.ask("ACL", "SETUSER", "app", "on", "~*", "&*", "+@all", *(f">{each}" for each in passwords))
        return self

    def start_server(self, certificate, *options):
        port, stem = free_port(), f"{self.files}/{certificate}"
        server = Server("--tls-port", port, "--tls-cert-file", f"{stem}.crt", "--tls-key-file", f"{stem}.key",
                        "--tls-auth-clients", "no", *options)
        return self.enter_context(server), f"127.0.0.1:{port}"

    def play(self, library, check):
        with check(f"{library.name}: reads the table of URLs"), Stage(library, [self.server]) as stage:
            secure = stage.start(f"rediss://{self.misnamed}", DRIVER_CA=f"{self.files}/ca.crt")
            with check(f"{library.name}: refuses the certificate of another host"):
                secure.lock(stage.key()).fails("unavailable")
            for driver, rows in ((stage.driver, PLAIN), (secure, WITH_TLS)):
                for url, result in rows.items():
                    with check(f"{library.name}: {url}"):
                        self.play_row(stage, driver, url.format(**self.names), result)

    def play_row(self, stage, driver, url, result):
        if isinstance(result, Reads) and result.form and result.form not in stage.library.url_forms:
            result = Refuses("")
        if isinstance(result, Refuses):
            text = driver.begin("connect", url).fails("other")
            assert result.advice in text and PASSWORD not in text, text
            return
        key = stage.key()
        driver.connect(url).lock(key, wait_s=30).held().release()
        (hold,) = map(fields, stage.ask("LOCKS", "HISTORY", "MATCH", key))
        assert (hold["db"], hold["by-user"].decode()) == (result.db, result.user), hold
