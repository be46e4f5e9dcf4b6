"""Collects the logs and histories of the running test, so that they can be saved if it fails."""

import contextlib
import os
import re

# The evidence of the running test. Benchmarks have none.
current = None


class Evidence(contextlib.ExitStack):
    def __init__(self, folder):
        super().__init__()
        self.folder, self.readers = folder, {}

    def save(self):
        self.folder.mkdir(parents=True, exist_ok=True)
        for number, (name, read) in enumerate(list(self.readers.values()), 1):
            try:
                text = read()
            except Exception as error:  # noqa: BLE001 - this must not hide the failure of the test
                text = f"cannot be read: {error!r}"
            (self.folder / f"{number:03}-{file_name(name)}").write_text(text)


def file_name(text):
    return re.sub(r"[^\w.]+", "-", text).strip("-")


def keep(name, read):
    """After a failure, the text that `read` returns is saved as `name`."""
    if current:
        current.readers[read] = name, read


def keep_log(name, path):
    """The file stays open until the test ends, so it can be saved even if its directory has been removed."""
    status = os.stat(path)
    if current and (key := (status.st_dev, status.st_ino)) not in current.readers:
        log = os.open(path, os.O_RDONLY)
        current.callback(os.close, log)
        current.readers[key] = f"{name}.log", lambda: os.pread(log, os.fstat(log).st_size, 0).decode(errors="replace")
