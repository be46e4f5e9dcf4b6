"""Processes that measure while another process loads the server, so that the load does not delay the measurement."""

import array
import bisect
import gc
import mmap
import multiprocessing
import os
import select
import socket
import struct
import time

from lib.resp import encode
from limits import measured

context = multiprocessing.get_context("fork")


class Child:
    """A process that measures until `stop` is called, and then returns its results."""

    def __init__(self, *args):
        self.flags = mmap.mmap(-1, 64)
        self.pipe, other = context.Pipe()
        self.process = context.Process(target=self.enter, args=(other, *args), daemon=True)
        self.process.start()
        other.close()
        self.receive()

    def enter(self, pipe, *args):
        gc.disable()
        try:
            self.work(pipe, *args)
        except Exception as error:  # The parent process raises it again.
            pipe.send(error)

    def receive(self):
        received = self.pipe.recv()
        if isinstance(received, Exception):
            raise received
        return received

    def must_stop(self):
        return self.flags[0] != 0

    def count(self):
        """The current count of the process."""
        return struct.unpack_from("<Q", self.flags, 8)[0]

    def set_count(self, count):
        struct.pack_into("<Q", self.flags, 8, count)

    def stop(self):
        self.flags[0] = 1
        found = self.receive()
        self.process.join(10)
        return found


class Sleeper(Child):
    """Finds the times in which the host of a virtual machine did not run a core. It sleeps there for a millisecond at a
    time, with the highest priority, and records when it woke up late."""

    SLEEP_NS = 1_000_000
    # The time that a wakeup needs without a stall.
    WAKEUP_NS = 200_000

    def work(self, pipe, core, server):
        os.sched_setaffinity(0, {core})
        permitted = measured.run_first(3)
        # The kernel does not interrupt a long system call of the server. That is no stall of the machine.
        server_ns = server.cpu_ns if core == measured.SERVER_CORE else lambda: 0
        stalls = []
        pipe.send("ready")
        before, used_before = time.monotonic_ns(), server_ns()
        while permitted and not self.must_stop():
            time.sleep(self.SLEEP_NS / 1e9)
            now, used = time.monotonic_ns(), server_ns()
            start = before + max(self.SLEEP_NS, used - used_before) + self.WAKEUP_NS
            if start < now:
                stalls.append((start, now))
            before, used_before = now, used
        pipe.send(stalls)


class Stalls:
    """The times in which the host did not run one core."""

    # If a core stalls for a greater share of the time, a measurement says too little about the server. Then it is not
    # corrected, so that the worst attempt cannot become the best one.
    SHARE_MAX = 0.2

    def __init__(self, intervals, since_ns, until_ns):
        """`intervals` are the starts and ends that a Sleeper has found. The two times are those of the measurement."""
        intervals = [(start, end) for start, end in intervals if since_ns < end and start < until_ns]
        self.share = sum(end - start for start, end in intervals) / (until_ns - since_ns)
        self.starts, self.ends, self.sums = [0], [0], [0]
        for start, end in intervals if self.share <= self.SHARE_MAX else []:
            self.starts.append(start)
            self.ends.append(end)
            self.sums.append(self.sums[-1] + end - start)

    def start_of_wait(self, time_ns):
        """If a process ran at this time directly after a stall, returns the start of the stall, or else this time."""
        last = bisect.bisect(self.starts, time_ns) - 1
        return self.starts[last] if time_ns - self.ends[last] < Sleeper.WAKEUP_NS else time_ns

    def between(self, since_ns, until_ns):
        """Returns how many ns the core stalled between two times."""
        return self.until(until_ns) - self.until(since_ns)

    def until(self, time_ns):
        last = bisect.bisect(self.starts, time_ns) - 1
        return self.sums[last] - max(0, self.ends[last] - time_ns)


class Prober(Child):
    """Sends a PING every half millisecond. Records the time until each reply, how long the server's I/O threads waited
    for their core in this time, and the stalls of the machine."""

    INTERVAL_NS = 500_000

    def __init__(self, server):
        self.sleepers = [Sleeper(core, server) for core in (measured.SERVER_CORE, measured.LOAD_CORE)]
        super().__init__(server)

    def work(self, pipe, server):
        measured.run_first(2)
        connection = socket.create_connection(("127.0.0.1", server.port))
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        ping, now, starved_ns = encode("PING"), time.monotonic_ns, server.io_starved()
        samples = array.array("q")
        pipe.send("ready")
        due, starved_before = now(), starved_ns()
        while not self.must_stop():
            start = now()
            connection.sendall(ping)
            if not connection.recv(64):
                raise ConnectionError("the server closed the prober's connection")
            took, starved = now() - start, starved_ns()
            samples.extend((start, took, starved - starved_before))
            starved_before = starved
            due = max(due + self.INTERVAL_NS, start)
            time.sleep(max(0, due - now()) / 1e9)
        pipe.send(samples)

    def latencies(self, since_ns=0, until_ns=1 << 62):
        """The latencies of the PINGs sent between two times of the monotonic clock."""
        samples = self.stop()
        samples = [each for each in zip(samples[::3], samples[1::3], samples[2::3]) if since_ns <= each[0] <= until_ns]
        return Latencies(samples, *(Stalls(sleeper.stop(), samples[0][0], samples[-1][0]) for sleeper in self.sleepers))


class Latencies:
    """Latencies in milliseconds. `own_ms` does not contain waits for a core and stalls of the machine."""

    def __init__(self, samples, server_stalls, load_stalls):
        self.all_ms, self.own_ms = [], []
        self.server_stalls, self.load_stalls = server_stalls, load_stalls
        for start, took, starved in samples:
            self.note(took, self.all_ms)
            # Not both subtracted: a thread can wait for its core during a stall.
            self.note(max(0, min(took - starved, self.without_stalls(start, start + took))), self.own_ms)
        self.all_ms.sort()
        self.own_ms.sort()

    def without_stalls(self, since_ns, received_ns):
        """Returns the ns until something was received, without stalls. The server continues during a stall of the
        other core. So such a stall counts only if it has delayed the receiver."""
        sent_ns = max(since_ns, self.load_stalls.start_of_wait(received_ns))
        return sent_ns - since_ns - self.server_stalls.between(since_ns, sent_ns)

    @staticmethod
    def note(took_ns, into_ms):
        # A slow PING also counts for the PINGs that could not be sent in the meantime.
        while True:
            into_ms.append(took_ns / 1e6)
            took_ns -= Prober.INTERVAL_NS
            if took_ns <= 0:
                break

    def text(self):
        own, every = self.own_ms, self.all_ms
        return (
            f"PING p50 {percentile(own, 0.5):.2f}, p99 {percentile(own, 0.99):.2f}, longest {own[-1]:.2f} ms; with "
            f"waits and stalls p99 {percentile(every, 0.99):.2f}, longest {every[-1]:.2f} ms; the cores stalled for "
            f"{self.server_stalls.share:.0%} and {self.load_stalls.share:.0%} of the time"
        )


def percentile(ordered, share):
    return ordered[min(len(ordered) - 1, int(len(ordered) * share))]


class Crowd(Child):
    """Many connections. Each sends one PING and waits. Later each subscribes and receives messages."""

    def work(self, pipe, port, size, channel):
        crowd = []
        for _ in range(size):
            crowd.append(socket.create_connection(("127.0.0.1", port)))
        pipe.send("connected")
        self.all_say(crowd, encode("PING"), len(b"+PONG\r\n"))
        pipe.send("each has sent PING")
        pipe.recv()
        self.all_say(crowd, encode("SUBSCRIBE", channel), len(encode("subscribe", channel) + b":1\r\n"))
        pipe.send("subscribed")
        pipe.send(self.take(crowd))

    def all_say(self, crowd, request, reply_bytes):
        for first in range(0, len(crowd), 100):
            some = crowd[first : first + 100]
            for connection in some:
                connection.sendall(request)
            for connection in some:
                left = reply_bytes
                while left > 0:
                    got = len(connection.recv(left))
                    if got == 0:
                        raise ConnectionError("the server closed a connection")
                    left -= got

    def take(self, crowd):
        """Returns the number of bytes that each connection received."""
        poll = select.epoll()
        by_file = {}
        for connection in crowd:
            connection.setblocking(False)
            by_file[connection.fileno()] = connection.recv
            poll.register(connection.fileno(), select.EPOLLIN)
        got = dict.fromkeys(by_file, 0)
        total = 0
        while not self.must_stop():
            for file, _ in poll.poll(0.05, 512):
                count = len(by_file[file](65536))
                if count == 0:
                    raise ConnectionError("the server closed a subscriber's connection")
                got[file] += count
                total += count
            self.set_count(total)
        return list(got.values())


class ExpiryWatcher(Child):
    """Records the arrival time of each `expired` event."""

    CHANNEL = b"__keyevent@0__:expired"

    def work(self, pipe, port, key_bytes, expected):
        connection = socket.create_connection(("127.0.0.1", port))
        connection.sendall(encode("SUBSCRIBE", self.CHANNEL))
        connection.recv(1024)
        pipe.send("ready")
        size = len(encode("message", self.CHANNEL, b"k" * key_bytes))
        chunks, ends, times, total = [], array.array("q"), array.array("q"), 0
        connection.settimeout(0.2)
        measured.run_first(1)
        while total < expected * size and not self.must_stop():
            try:
                chunk = connection.recv(1 << 20)
            except TimeoutError:
                continue
            if not chunk:
                break
            times.append(time.time_ns())
            total += len(chunk)
            chunks.append(chunk)
            ends.append(total)
            self.set_count(total // size)
        measured.run_as_others()
        pipe.send((size, b"".join(chunks), ends, times))
