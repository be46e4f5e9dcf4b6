"""The reader's own code. A sale writes its begin and its end to the file `journal`, and lasts while `pause` exists."""

import os
import time


def record(*words):
    with open("journal", "a") as journal:
        journal.write(" ".join(map(str, (os.environ["PROGRAM"], *words))) + "\n")


def sell(_article, token):
    record("begin", token)
    time.sleep(0.02)
    while os.path.exists("pause"):
        time.sleep(0.02)
    record("end", token)


def next_article():
    return "apple"


def send_report():
    record("report", 0)
