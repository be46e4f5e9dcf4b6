"""A holder like holder.py, with the library of holdfast. The argument is the port."""

import sys

import holdfast_lock

request = holdfast_lock.connect(f"redis://127.0.0.1:{sys.argv[1]}").lock("lock", ttl=600, wait=5)
for line in sys.stdin:
    if line == "hold\n":
        lock = request.acquire()
    elif line == "release\n":
        lock.release()
    print(1, flush=True)
