"""Remembers which cluster has the locks of a client. Any other would give a lock a second holder."""

from collections.abc import Mapping, Sequence

import redis

from ._addresses import Address
from ._probe import Answer
from ._reporter import Reporter


class Membership:
    """Only ids count, because another server can take over an address."""

    def __init__(self, reporter: Reporter, addresses: Sequence[Address]) -> None:
        self.mismatch: Exception | None = None  # the result of the latest check
        self._reporter = reporter
        self._names = [str(address) for address in addresses]
        self._known: Answer | None = None
        self._warned: set[str] = set()

    def check(self, answer: Answer) -> Exception | None:
        """Returns an error if the answer comes from another cluster. The first ids decide which is the right one."""
        known, name = self._known or answer, str(answer.node)
        self.mismatch = None
        if conflict := known.conflict(answer):
            if str(known.node) == name:
                conflict = f"{name} now belongs to another cluster, which grants its own locks"
            if name not in self._warned:
                self._warned.add(name)
                self._reporter.warn("%s", conflict)
            advice = "If the cluster was replaced on purpose, restart this client"
            self.mismatch = redis.ConnectionError(f"{conflict}. {advice}")
        else:
            self._known = answer
        return self.mismatch

    def adopt(self, strangers: Mapping[int, Answer]) -> dict[int, Answer]:
        """Changes to the cluster at a majority of the addresses, if there is one, and returns its answers by index.

        Call it only if no address reports the known cluster.
        """
        for candidate in strangers.values():
            group = {index: answer for index, answer in strangers.items() if not candidate.conflict(answer)}
            if 2 * len({self._names[index] for index in group}) > len(set(self._names)):
                self._known, self.mismatch = candidate, None
                self._warned.clear()
                self._reporter.warn("using the new cluster at %s, which most addresses now report", candidate.node)
                return group
        return {}
