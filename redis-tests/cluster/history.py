"""Records requests for locks. A program checks with porcupine whether the replies fit together (linearizability)."""

import json
import math
import subprocess
import time
from pathlib import Path

from lib import evidence

PROGRAM = Path(__file__).resolve().parent / "programs" / "linearizable"


class History:
    def __init__(self, lease_ms, acquire, release):
        self.lease_ms, self.requests = lease_ms, []
        evidence.keep("history.jsonl", self.lines)
        # By the first arguments: what a request does, where it names lock and owner, and whether its reply is a success.
        self.kinds = {
            ("SET",): ("take", 1, bool),
            ("LOCK",): ("take", 1, bool),
            ("EVAL", acquire): ("take", 3, lambda reply: reply[0] == 1),
            ("DELIFEQ",): ("release", 1, lambda reply: reply == 1),
            ("UNLOCK",): ("release", 1, lambda reply: reply == 1),
            ("EVAL", release): ("release", 3, lambda reply: reply == 0),
        }

    def ask(self, connection, *request):
        """Sends a request for a lock, and returns its reply."""
        action, at, is_success = self.kinds[request[:2] if request[0] == "EVAL" else request[:1]]
        call, reply, outcome = time.monotonic(), None, "unknown"
        try:
            reply = connection.ask(*request)
            outcome = "done" if is_success(reply) else "refused"
            return reply
        except RuntimeError:
            outcome = None  # An error: the request had no effect.
            raise
        finally:
            if outcome:
                self.requests.append({
                    "Lock": request[at], "Owner": request[at + 1], "Action": action, "Outcome": outcome,
                    "Call": math.floor(1000 * call), "Return": math.ceil(1000 * time.monotonic()),
                    "LeaseMs": self.lease_ms, "Queues": request[0] == "LOCK",
                    "Fence": reply if request[0] == "LOCK" and reply else 0,
                    "Shared": "SHARED" in request,
                    "Limit": request[request.index("LIMIT") + 1] if "LIMIT" in request else 0,
                })

    def lines(self):
        """The input of the program."""
        return "\n".join(json.dumps(request) for request in list(self.requests))

    def check(self):
        # The test shows that the program refuses wrong histories.
        subprocess.run(["go", "test", "."], cwd=PROGRAM, stdout=subprocess.DEVNULL, timeout=300, check=True)
        done = subprocess.run(["go", "run", "."], cwd=PROGRAM, input=self.lines(), capture_output=True, text=True,
                              timeout=300, check=False)
        print(f"  {done.stdout.strip()}")
        assert done.returncode == 0, done.stderr[-1500:]
