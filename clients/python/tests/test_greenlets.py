"""gevent and eventlet, in each order of import, patch, first lock and fork that web servers use."""

import pytest

STEPS = {
    "import": """
        import os, sys, time, holdfast_lock
        locks = holdfast_lock.connect(URL)""",
    "gevent": "import gevent.monkey; gevent.monkey.patch_all()",
    "eventlet": "import eventlet; eventlet.monkey_patch()",
    "lock": "early = locks.lock('early').acquire()",
    # The child must not read the replies that the parent gets meanwhile.
    "fork": """
        if child := os.fork():
            while not (ended := os.waitpid(child, os.WNOHANG))[0]:
                with locks.lock("parent", wait=0):
                    time.sleep(0.005)
            sys.exit(ended[1] != 0)""",
    "release": "early.release()",
    "work": """
        import threading
        count = 0
        def increment():
            global count
            with locks.lock("count", wait=30):
                seen = count
                time.sleep(0.001)
                count = seen + 1
        threads = [threading.Thread(target=increment) for _ in range(100)]
        [thread.start() for thread in threads]
        [thread.join() for thread in threads]
        assert count == 100""",
}


@pytest.mark.parametrize(
    "order",
    [
        "import lock fork gevent work",
        "gevent import lock fork work",
        "import lock gevent work release",
        "import eventlet work",
    ],
)
def test_greenlets_exclude_each_other(run_program, order):
    assert "internal error" not in run_program(*(STEPS[step] for step in order.split()))


def test_greenlets_exclude_each_other_if_threads_are_not_patched(run_program):
    program = """
        def order():
            with locks.lock("order", wait=30):
                gevent.sleep(0.05)
        gevent.joinall([gevent.spawn(order) for _ in range(3)], raise_error=True)"""
    assert run_program("import gevent.monkey; gevent.monkey.patch_all(thread=False)", STEPS["import"], program) == ""


def test_interrupt_in_the_greenlet_of_the_library_leaves_no_lock(run_program):
    program = """
        import contextlib, signal
        from unittest import mock
        with contextlib.suppress(KeyboardInterrupt), locks.lock("outer", ttl=600):
            with mock.patch("holdfast_lock._resp.parse", lambda _: signal.default_int_handler(signal.SIGINT, None)):
                locks.lock("inner", ttl=600).acquire()
        locks.lock(["outer", "inner"], wait=30).acquire().release()"""
    assert "KeyboardInterrupt" in run_program(STEPS["gevent"], STEPS["import"], program)


def test_interrupt_before_the_wakeup_of_the_library_does_not_hang_later_calls(run_program):
    program = """
        import contextlib
        from unittest import mock
        locks.close()  # starts the greenlet, which then sleeps without a timeout
        time.sleep(0.1)
        with contextlib.suppress(KeyboardInterrupt), mock.patch("socket.socket.send", side_effect=KeyboardInterrupt):
            locks.close()
            sys.exit("nothing was sent")
        holdfast_lock.connect(URL).lock("job").acquire().release()"""
    assert run_program(STEPS["gevent"], STEPS["import"], program) == ""
