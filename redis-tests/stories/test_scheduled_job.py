"""Five instances of a service have the same schedule: a report at three o'clock. Only one of them must send it.

The name of the lock contains the hour, and no instance releases the lock. So an instance whose clock is late still
finds the lock, even if the report was sent before. The lease must be longer than the difference between the clocks.
"""

import time

from stories.story import connect, together

INSTANCES = 5


def instance(number, port, hour, clock_s, lock=True, release=False):
    """Returns whether this instance sent the report. Each clock is `clock_s` later than the previous one."""
    time.sleep(number * clock_s)
    service = connect(port)
    lock = service.lock(f"job:report:{hour}", timeout=600) if lock else None
    if lock and not lock.acquire(blocking=False):
        return False
    time.sleep(0.02)  # sends the report
    if release:
        lock.release()
    return True


def test_scheduled_job(story):
    with story.server() as server:
        def sent(*how, **more):
            return sum(together(INSTANCES, instance, server.port, *how, **more))

        count = sent("Monday 3:00", 0)
        story.check("with equal clocks, one of five instances sends the report", count == 1, f"{count} sent")
        count = sent("Tuesday 3:00", 0.1)
        story.check("with different clocks, one of five instances sends the report", count == 1, f"{count} sent")
        count = sent("Wednesday 3:00", 0, lock=False)
        story.check("without the lock, all five send it", count == INSTANCES, f"{count} sent")
        count = sent("Thursday 3:00", 0.3, release=True)
        story.check("if the lock is released after the report, late ones send it again", count > 1, f"{count} sent")
