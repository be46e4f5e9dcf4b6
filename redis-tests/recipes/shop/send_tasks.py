"""For each line with a soft time limit, runs the Celery recipe's task, and prints its state and its result."""

import sys

from tasks import order

for line in sys.stdin:
    task = order.apply_async(["apple"], soft_time_limit=int(line))
    result = task.get(propagate=False)
    print(task.state, repr(result), flush=True)
