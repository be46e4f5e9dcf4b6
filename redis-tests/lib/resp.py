"""A client for RESP2 and RESP3 that hides nothing: it never reconnects, and never repeats a request."""

import socket

# So many requests are sent before their replies are read.
PIPELINE = 250


class ErrorReply(RuntimeError):
    pass


def word(value):
    return value if isinstance(value, bytes) else str(value).encode()


def encode(*words):
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(part), part) for part in map(word, words))


def fields(reply):
    """A reply of alternating names and values, as a dictionary whose keys are text."""
    return {name.decode(): value for name, value in zip(reply[::2], reply[1::2], strict=True)}


class Connection:
    """Replies are None, integers, bytes and lists; a map is a list of keys and values. Raises `ErrorReply` for an error
    that is no element of a list, and `ConnectionError` once the server has closed the connection."""

    def __init__(self, port, host="127.0.0.1", timeout=None, tls=None):
        self.socket = socket.create_connection((host, port), timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.file = self.socket.makefile("rb")

    def send(self, *words):
        self.socket.sendall(encode(*words))

    def reply(self):
        reply = self._read()
        if isinstance(reply, ErrorReply):
            raise reply
        return reply

    def ask(self, *words):
        self.send(*words)
        return self.reply()

    def ask_all(self, requests):
        """Sends requests in pipelines, and returns the list of their replies."""
        replies = []
        for start in range(0, len(requests), PIPELINE):
            part = requests[start : start + PIPELINE]
            self.socket.sendall(b"".join(encode(*words) for words in part))
            replies += [self._read() for _ in part]
        return replies

    def pour(self, requests, reply_bytes):
        """Sends bytes, and returns replies of a known total length."""
        self.socket.sendall(requests)
        return self._bytes(reply_bytes)

    def _bytes(self, count):
        found = self.file.read(count)
        if len(found) < count:
            raise ConnectionError("the server closed the connection")
        return found

    def _read(self):
        line = self.file.readline()
        if not line.endswith(b"\n"):
            raise ConnectionError("the server closed the connection")
        kind, value = line[:1], line[1:-2]
        if line in (b"_\r\n", b"$-1\r\n", b"*-1\r\n"):
            value = None
        elif kind == b":":
            value = int(value)
        elif kind in b"$=":
            value = self._bytes(int(value) + 2)[:-2]
        elif kind in b"*~>%":
            value = [self._read() for _ in range(int(value) * (2 if kind == b"%" else 1))]
        else:
            assert kind in b"+-,#(", f"not a reply: {line}"
        return self._convert(kind, value)

    def _convert(self, kind, value):
        return ErrorReply(value.decode(errors="replace")) if kind == b"-" else value

    def close(self):
        self.file.close()
        self.socket.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


class Typed:
    """A reply that equals only replies of its own type."""

    def __eq__(self, other):
        return type(self) is type(other) and super().__eq__(other)

    def __ne__(self, other):
        return not self == other

    def __hash__(self):
        return super().__hash__()

    def __repr__(self):
        return f"{type(self).__name__}({super().__repr__()})"


class Status(Typed, bytes):
    pass


class Error(Typed, bytes):
    pass


class Double(Typed, bytes):
    pass


class Verbatim(Typed, bytes):
    pass


class Constant(Typed, bytes):
    """A boolean of RESP3, or the null array of RESP2."""


class Set(Typed, list):
    pass


class Map(Typed, list):
    """Keys and values, alternating."""


class Push(Typed, list):
    pass


TYPES = {b"+": Status, b"-": Error, b",": Double, b"#": Constant, b"=": Verbatim, b"~": Set, b"%": Map, b">": Push}


class TypedConnection(Connection):
    """Keeps the protocol type of each reply, to compare two servers. Returns an error like any other reply."""

    def _convert(self, kind, value):
        if kind == b"*" and value is None:
            return Constant(b"null array")
        return TYPES[kind](value) if kind in TYPES else value
