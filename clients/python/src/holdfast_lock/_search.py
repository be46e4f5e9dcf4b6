"""Probes all addresses at once, and prefers the leader. No probe waits for another."""

from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import combinations
from typing import TYPE_CHECKING

import redis

from ._addresses import Node
from ._dispatcher import Timer, now
from ._errors import NotHoldfast, is_from_server, is_temporary
from ._probe import Answer, probe

if TYPE_CHECKING:
    from ._nodes import Nodes

FAILOVER_PAUSE_S = 0.05
MAX_TIMEOUT_FACTOR = 3
ATTEMPTS_WITHOUT_CONTACT = 2
# After one address has refused the login, the silent ones get this long.
_REFUSAL_S = 1.0


class Search:
    """`on_end` gets the chosen node, the reason why there is none, or `None` if the client needs none any more."""

    def __init__(self, nodes: Nodes, on_end: Callable[[Node | Exception | None], None]) -> None:
        self.failure: Exception | None = None  # the latest
        self._nodes, self._on_end = nodes, on_end
        self._indexes = range(len(nodes.addresses))
        self._answers: dict[int, Answer] = {}
        self._strangers: dict[int, Answer] = {}  # the addresses whose latest probe has found another cluster
        self._failures: Counter[int] = Counter()
        self._timeouts: Counter[int] = Counter()
        self._refusal: Exception | None = None  # a failure that a repetition will not cure
        self._decision = Timer(nodes.dispatcher)
        self._has_ended = False
        for index in self._indexes:
            self._probe(index)

    def end(self, result: Node | Exception | None) -> None:
        self._has_ended = True
        self._decision.cancel()
        self._on_end(result)

    def _probe(self, index: int) -> None:
        nodes, dispatcher = self._nodes, self._nodes.dispatcher
        timeout = nodes.timeout * min(1 + self._timeouts[index], MAX_TIMEOUT_FACTOR)

        def run() -> None:
            try:
                answer = probe(nodes.addresses[index], timeout)
            except Exception as error:  # noqa: BLE001 (the callers get it)
                dispatcher.post(self._on_failure, index, error)
            else:
                dispatcher.post(self._on_answer, index, answer)

        dispatcher.run_blocking(run)

    def _repeat(self, index: int) -> None:
        if self._has_ended:
            return
        if any(user.needs_server for user in self._nodes.users):
            self._probe(index)
        else:
            self.end(None)

    def _on_answer(self, index: int, answer: Answer) -> None:
        if self._nodes.current and (mismatch := self._nodes.membership.check(answer)):
            self._on_failure(index, mismatch, answer)
        elif not self._has_ended:
            if not self._answers:
                self._decision.set(now() + self._nodes.patience, self._decide)
            self._answers[index] = answer
            # The first search also waits for the others, to find separate servers before any lock is granted.
            if (answer.leads and self._nodes.current) or self._has_heard_all():
                self._decide()

    def _on_failure(self, index: int, error: Exception, stranger: Answer | None = None) -> None:
        if self._has_ended:
            return
        self.failure = error
        self._failures[index] += 1
        self._timeouts[index] += isinstance(error, redis.TimeoutError)
        self._nodes.has_contact |= is_from_server(error)
        if not is_temporary(error):
            self._refusal = error
            if not self._decision.is_set:
                self._decision.set(now() + _REFUSAL_S, self._decide)
        if stranger:
            self._strangers[index] = stranger
        else:
            self._strangers.pop(index, None)
        if self._has_heard_all() and not self._answers:
            self._answers = self._nodes.membership.adopt(self._strangers)
        rounds = min(self._failures[each] for each in self._indexes)
        is_hopeless = self._nodes.gives_up_early and rounds >= ATTEMPTS_WITHOUT_CONTACT
        if self._has_heard_all() and (self._answers or self._refusal or is_hopeless):
            self._decide()
        else:
            Timer(self._nodes.dispatcher).set(now() + FAILOVER_PAUSE_S, partial(self._repeat, index))

    def _has_heard_all(self) -> bool:
        return all(index in self._answers or index in self._failures for index in self._indexes)

    def _decide(self) -> None:
        answers, current = self._answers, self._nodes.current
        if not answers:
            self.end(self._refusal or self.failure)
            return
        if others := [answer.node for answer in answers.values() if not answer.ids]:
            self.end(NotHoldfast(f"{others[0]} is not holdfast"))
            return
        for first, second in combinations(sorted(answers), 2):
            if not current and (conflict := answers[first].conflict(answers[second])):
                self.end(ValueError(conflict))
                return
        best = max(sorted(answers), key=lambda index: (answers[index].leads, answers[index].node == current))
        for answer in answers.values():
            self._nodes.membership.check(answer)

        # A full node fails each probe, but serves its open connections. Only a leader is worth giving those up.
        stays = self._nodes.is_renewing and not answers[best].leads
        self.end(current if stays else answers[best].node)
