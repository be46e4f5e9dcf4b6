"""A Celery task with a late acknowledgement. It notes each start in the file `runs`. A file `endN` ends pair N."""

import os
import sys
import time
from pathlib import Path

import celery

app = celery.Celery("tasks", broker=os.environ["URL"], backend=os.environ["URL"])
app.conf.task_acks_late = True


@app.task(name="work")
def work(number):
    with Path("runs").open("a") as runs:
        print(number, file=runs)
    while not Path(f"end{number // 2}").exists():
        time.sleep(0.05)
    return number


if __name__ == "__main__":
    results = [work.delay(number) for number in range(int(sys.argv[1]))]
    assert [result.get() for result in results] == list(range(len(results)))
