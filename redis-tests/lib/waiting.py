"""Waits for a condition. A server that is not reachable, or that replies with an error, counts as "not yet"."""

import time

from lib.resp import ErrorReply

# Longer than any step takes, even on a busy machine.
LIMIT_S = 60


class WaitedInVain(AssertionError):
    pass


def wait_until(what, condition, seconds=LIMIT_S, pause_s=0.02):
    """Calls `condition` until it returns a true value, and returns that. `what` continues "waited until"; it may be a
    function, to describe the state at the end."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if value := condition():
                return value
            cause = ""
        except (OSError, ErrorReply) as error:
            cause = f": {error!r}"
        if time.monotonic() > deadline:
            raise WaitedInVain(f"waited {seconds:.0f} s in vain until {what() if callable(what) else what}{cause}")
        time.sleep(pause_s)


def wait_for(expected, read, *arguments, seconds=LIMIT_S):
    """Calls `read` with `arguments` until it returns `expected`. A failure shows the last value."""
    found = None

    def is_expected():
        nonlocal found
        found = read(*arguments)
        return found == expected

    wait_until(lambda: f"{found} becomes {expected}", is_expected, seconds, pause_s=0.2)
