"""The test suite of Redis 7.0.15. See README.md."""

import pytest
from lib import BINARY
from official.units import read_units, run_unit

GATE = {"auth", "keyspace", "expire", "multi", "pubsub", "scripting", "acl", "acl-v2", "introspection", "string",
        "incr", "hash", "list", "set", "zset", "stream", "stream-cgroups"}


@pytest.mark.parametrize("unit", [pytest.param(unit, marks=[pytest.mark.gate] * (unit.rpartition("/")[2] in GATE))
                                  for unit in read_units()])
def test_unit(client, unit):
    problems = run_unit(client, unit, BINARY)
    assert not problems, "\n".join(problems)
