"""Three candidates elect a leader with `LOCK`; its token is the term. Two observers follow with `LOCKWATCH`, and may
only read. The first leader is killed, an operator deposes the second, and the third resigns. The deposed leader has not
noticed anything, and writes: `LOCKCHECK` refuses its transaction.
"""

import os
import signal

import redis
from lib.processes import Worker
from lib.waiting import wait_until
from stories.story import connect

KEY = "leader"


def write(client, name, term, checked):
    transaction = client.pipeline()
    if checked:
        transaction.execute_command("LOCKCHECK", KEY, name, "TOKEN", term)
    try:
        transaction.set("plan", name).execute()
        return "written"
    except redis.ResponseError as error:
        return str(error)


def campaign(port, name):
    """Waits until it leads, and then follows the orders of the story."""
    session, client = connect(port, single_connection_client=True), connect(port)
    while not (term := session.execute_command("LOCK", KEY, name, "SESSION", "BLOCK", 1000)):
        pass
    client.rpush("elected", f"{term} {name}")
    while True:
        _, order = client.blpop(f"orders:{name}", 1) or (None, None)
        if order == "resign":
            session.execute_command("UNLOCK", KEY, name)
        elif order:
            client.rpush("outcomes", write(client, name, term, checked=order == "write with a check"))


def observe(port, number):
    """Records each state that it learns of: the term and the leader."""
    observer, client, term = connect(port, username="observer", password="secret"), connect(port), 0
    while True:
        if change := observer.execute_command("LOCKWATCH", KEY, term, "BLOCK", 1000):
            term, name = change
            client.rpush(f"seen:{number}", f"{term} {name}")


def elect(story, client, candidates):
    def wait_for_observers(state):
        wait_until(f"the observers see {state}", lambda: {client.lindex(f"seen:{n}", -1) for n in (0, 1)} == {state})

    def next_leader(count):
        wait_until("a candidate leads", lambda: client.llen("elected") == count)
        wait_for_observers(state := client.lindex("elected", -1))
        return state.split()[1]

    def order(name, what):
        client.rpush(f"orders:{name}", what)
        wait_until(f"{name} has tried to write", lambda: client.llen("outcomes"))
        return client.lpop("outcomes")

    os.kill(candidates[next_leader(1)].pid, signal.SIGKILL)
    second = next_leader(2)
    client.execute_command("UNLOCK", KEY, second)
    third = next_leader(3)
    outcome = order(third, "write with a check")
    story.check("the leader can write", client.get("plan") == third, outcome)
    outcome = order(second, "write with a check")
    story.check("a deposed leader cannot", "NOTHELD" in outcome and client.get("plan") == third, outcome)
    outcome = order(second, "write")
    story.check("without LOCKCHECK, it overwrites the plan of the leader", client.get("plan") == second, outcome)
    client.rpush(f"orders:{third}", "resign")
    wait_for_observers("0 None")

    elected = client.lrange("elected", 0, -1)
    terms = [int(state.split()[0]) for state in elected]
    story.check("each leader has a higher term", terms == sorted(set(terms)), terms)
    for number in (0, 1):
        seen = client.lrange(f"seen:{number}", 0, -1)
        story.check(f"observer {number} has seen each leader once, and then none",
                    [state for state in seen if state != "0 None"] == elected, seen)


def test_election(story):
    with story.server() as server:
        client = connect(server.port)
        client.execute_command("ACL", "SETUSER", "observer", "on", ">secret", f"%R~{KEY}", "+@read", "+@connection")
        observers = [Worker(observe, server.port, number) for number in (0, 1)]
        names = [f"host-{number}/{os.urandom(4).hex()}" for number in (1, 2, 3)]
        candidates = {name: Worker(campaign, server.port, name) for name in names}
        try:
            elect(story, client, candidates)
        finally:
            for worker in (*observers, *candidates.values()):
                worker.process.kill()
