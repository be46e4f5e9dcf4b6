"""Through the agent, commands have the replies of Redis."""

import itertools
import random
from pathlib import Path

import pytest
from compare import compare
from lib import ROOT, SEED
from lib.agent import PATIENT, Agent
from lib.proxy import Proxy
from lib.server import Server
from official.units import run_unit

HERE = Path(__file__).resolve().parent
SEEDS = 10
# So many replies fit into a receipt.
PIPELINE = 10
TYPES = ["string", "incr", "list", "list-2", "list-3", "set", "zset", "hash", "stream", "stream-cgroups"]
UNITS = [*(f"unit/type/{name}" for name in TYPES), "unit/scripting", "unit/functions", "unit/multi", "unit/pubsub"]


def compare_family(family, reference, agent):
    for db, seed in enumerate(range(SEED, SEED + SEEDS)):
        # The agent closes the connection instead of repeating an administrative command.
        allowed = (words for words in family.commands(random.Random(seed)) if words[0] not in ("CONFIG", "PFDEBUG"))
        commands = list(itertools.islice(allowed, compare.COMMANDS_PER_SEED))
        with compare.connect(reference, db, 2 + seed % 2) as one, compare.connect(agent, db, 2 + seed % 2) as other:
            found = [pair for start in range(0, len(commands), PIPELINE)
                     for pair in family.exchange(other, commands[start:start + PIPELINE])]
            difference = compare.first_difference(family.exchange(one, commands), found)
        difference = difference or compare.first_difference(family.data(reference, db), family.data(agent, db))
        assert not difference, f"seed {seed}, {difference}"


@pytest.mark.parametrize("family", [it for it in compare.FAMILIES if it.reference == "7.0"], ids=lambda it: it.name)
def test_random_commands_while_links_are_cut(family):
    options = ["--bind", "127.0.0.1", *family.options]
    # Some links last long enough for the longest request.
    with (Server(*options, binary="redis-server") as reference, Server(*options) as server,
          Proxy(server.port, lambda: int(1000 * random.paretovariate(0.8))) as cutter,
          Agent([cutter], *PATIENT) as agent):
        compare_family(family, reference, agent)
        receipts = agent.metric("replies_from_receipts_total")
        print(f"{cutter.cuts} cuts, {receipts} replies from receipts")
        assert receipts, "no cut has lost a reply"


@pytest.mark.parametrize("unit", UNITS)
def test_unit_of_the_redis_suite(client, unit):
    """exceptions.txt lists the tests that an agent changes."""
    lines = (HERE / "exceptions.txt").read_text().splitlines()
    listed = [line.split(" | ") for line in lines if not line.startswith("#")]
    problems = run_unit(client, unit, HERE / "server-behind-agent", PYTHONPATH=ROOT / "redis-tests")
    assert set(problems) == {f"{unit}: failed: {test}" for name, test, _ in listed if name == unit}
