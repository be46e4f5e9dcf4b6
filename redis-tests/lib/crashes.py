"""Notices servers that crash and threads that raise, because a test can pass without them: Raft hides a dead node."""

import os
import re
import signal
import traceback

# A server aborts after a panic. In an agent, a panic may end only one task, so only the log shows it.
PANIC = re.compile(rb"panicked at .*\n?.*")
CRASH_SIGNALS = (signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV)

_watched, _found = [], []


class Watched:
    """One run of a server or an agent. Its log stays open, because the test may remove the directory."""

    def __init__(self, name, process, log_file, offset):
        self.name = name
        self.process = process
        self.log = os.open(log_file, os.O_RDONLY)
        self.offset = offset

    def check(self):
        """Reports a crash since the last call. Returns whether the process still runs."""
        status = self.process.poll() if self.process else 0
        text = os.pread(self.log, os.fstat(self.log).st_size, self.offset)
        self.offset += text.rfind(b"\n") + 1

        if panic := PANIC.search(text):
            report(f"{self.name} {panic[0].decode(errors='replace')}")
        elif status and -status in CRASH_SIGNALS:
            report(f"{self.name} crashed with {signal.Signals(-status).name}")

        if status is not None:
            os.close(self.log)
        return status is None


def watch(name, log_file, process=None, offset=0):
    """`offset` is where the output of this process begins. Without a process, the log is read once."""
    _watched.append(Watched(name, process, log_file, offset))


def report(text):
    _found.append(text)


def report_thread(failure):
    """A `threading.excepthook`."""
    report(f"a thread raised {failure.exc_value!r}:\n" + "".join(traceback.format_exception(failure.exc_value)))


def forget():
    """For a child process: its parent checks what the parent has started."""
    _watched.clear()
    _found.clear()


def check():
    """Fails if something has crashed since the last call."""
    __tracebackhide__ = True
    for watched in list(_watched):
        if not watched.check():
            _watched.remove(watched)

    found = "\n".join(dict.fromkeys(_found))
    _found.clear()
    if found:
        raise AssertionError(found)
