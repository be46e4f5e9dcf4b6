"""Planned failovers keep all connections after a freeze, a kill, a replacement and a restore."""

import pytest
from cluster.past import PASTS, check_planned_failovers


@pytest.mark.gate
@pytest.mark.parametrize("past", PASTS)
def test_planned_failovers_after_faults(cluster, past):
    cluster.wait_for_followers()
    check_planned_failovers(cluster, past(cluster))
