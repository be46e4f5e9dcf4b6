"""Through the agent, commands have the replies of Redis."""

import itertools
import os
import random
import re
from pathlib import Path

import compare
from faults import Cutter
from lib import BINARY
from lib.agent import PATIENT, Agent
from lib.server import Server

HERE = Path(__file__).resolve().parent
SEEDS = int(os.environ.get("AGENT_SEEDS", "10"))
# So many replies fit into a receipt.
PIPELINE = 10
TYPES = ["string", "incr", "list", "list-2", "list-3", "set", "zset", "hash", "stream", "stream-cgroups"]
UNITS = [*(f"unit/type/{name}" for name in TYPES), "unit/scripting", "unit/functions", "unit/multi", "unit/pubsub"]


def compare_family(family, reference, agent):
    for seed in range(SEEDS):
        # The agent closes the connection instead of repeating an administrative command.
        allowed = (words for words in family.commands(random.Random(seed)) if words[0] not in ("CONFIG", "PFDEBUG"))
        commands = list(itertools.islice(allowed, compare.COMMANDS_PER_SEED))
        with compare.connect(reference, seed, 2 + seed % 2) as one, compare.connect(agent, seed, 2 + seed % 2) as other:
            found = [pair for start in range(0, len(commands), PIPELINE)
                     for pair in family.exchange(other, commands[start:start + PIPELINE])]
            difference = compare.first_difference(family.exchange(one, commands), found)
        difference = difference or compare.first_difference(family.data(reference, seed), family.data(agent, seed))
        assert not difference, f"seed {seed}, {difference}"


def random_commands(client):
    families = [compare.Family(path.stem) for path in sorted(compare.HERE.glob("families/*.py"))]
    for family in (family for family in families if family.reference == "7.0"):
        options = ["--bind", "127.0.0.1", *family.options]
        with (client.check(f"{family.name} agrees with Redis"), Server(*options, binary="redis-server") as reference,
              Server(*options) as server):
            # Some links last long enough for the longest request.
            cutter = Cutter(server.port, lambda: int(1000 * random.paretovariate(0.8)))
            with Agent([cutter], *PATIENT) as agent:
                compare_family(family, reference, agent)
                receipts = agent.metric("replies_from_receipts_total")
                print(f"  {family.name}: {cutter.cuts} cuts, {receipts} replies from receipts", flush=True)
                assert receipts, "no cut has lost a reply"


def official(client):
    lines = (HERE / "exceptions.txt").read_text().splitlines()
    listed = [line.split(" | ") for line in lines if not line.startswith("#")]
    environment = {**os.environ, "HOLDFAST_BIN": str(HERE / "server-behind-agent"), "AGENT_SERVER": str(BINARY)}
    for unit in os.environ.get("AGENT_UNITS", "").split() or UNITS:
        with client.check(unit):
            _, out = client.command([HERE.parent / "official" / "run", unit], HERE, environment, 600)
            print(f"  {unit}: {out.splitlines()[-1]}", flush=True)
            assert re.search(r"(?m)^[1-9]\d* passed", out), out
            problems = set(re.findall(rf"(?m)^{unit}: (.*)", out))
            expected = {f"failed: {test}" for name, test, _ in listed if name == unit}
            assert problems == expected, f"not as in exceptions.txt: {problems ^ expected}"
