"""The driver of `holdfast lock`: `driver.py BINARY urls ADDRESSES`. ../../README.md has its protocol."""

import os
import subprocess
import sys
import threading

KINDS = {69: "unavailable", 75: "busy", 76: "lost", 77: "denied"}
USAGE = 64
# It writes to the output of the driver, and ends with its input.
JOB = 'echo "$0 held $HOLDFAST_TOKEN${HOLDFAST_TOKEN_2:+,$HOLDFAST_TOKEN_2} $HOLDFAST_OWNER"; read line; true'


def say(*words):
    os.write(1, (" ".join(words) + "\n").encode())


def start(addresses, *words):
    trust = ["--cacert", os.environ["DRIVER_CA"]] if "DRIVER_CA" in os.environ else []
    return subprocess.Popen(["setpriv", "--pdeathsig", "KILL", binary, "lock", "--url", addresses, *trust, *words],
                            stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True)


def lock(name, keys, ttl_ms, wait_ms, mode, _parent, least=None):
    options = ["--ttl", f"{ttl_ms}ms", "--kill-after", "0"]
    options += {"exclusive": [], "shared": ["-s"]}.get(mode, ["--limit", mode])
    options += [] if wait_ms == "-1" else ["-w", f"{wait_ms}ms"]
    options += ["--hold-at-least", f"{least.removeprefix('least=')}ms"] if least else []
    jobs[name] = start(urls, *options, *keys.split(","), "--", "sh", "-c", JOB, name)
    threading.Thread(target=report, args=(name, jobs[name]), daemon=True).start()


def report(name, job):
    text = ""
    for text in map(str.strip, job.stderr):
        say("- log", text)
    say(name, f"error {KINDS.get(job.returncode, 'other')} {text}" if job.wait() else "released")


binary, _, urls = sys.argv[1:]
jobs = {}
os.environ["REDISCLI_AUTH"] = os.environ.get("DRIVER_PASSWORD", "")
say("- ready")
for line in sys.stdin:
    match line.split():
        case ["lock", *words]:
            lock(*words)
        case ["release", name]:
            jobs.pop(name).stdin.close()
        case ["connect", name, *words]:
            trial = start(" ".join(words), "-n", "trial", "--", "true")
            _, errors = trial.communicate()
            if trial.returncode == USAGE:
                say(name, "error other", *errors.split())
            else:
                urls = " ".join(words)
                say(name, "connected")
