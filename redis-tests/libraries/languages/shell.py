"""`holdfast lock`. It is no library, so it plays only the scenarios that its options can express."""

import sys
from pathlib import Path

from lib import BINARY

HOWS = ("urls",)
SCENARIOS = {
    "readers_share_and_a_writer_waits", "semaphore_admits_its_limit", "takes_all_keys_or_none", "hears_of_its_turn",
    "gives_up_at_its_limit", "renews_each_kind_of_lock", "release_reports_a_deleted_key",
    "shortest_hold_outlasts_the_release", "shortest_hold_ends_as_a_release",
    "first_waiter_gets_the_lock_with_the_release", "logs_in_with_tls_and_selects_the_database",
    "keeps_its_login_at_the_next_node", "moves_on_after_a_refused_login", "refuses_servers_that_share_no_locks",
    "never_moves_to_a_separate_server", "keeps_short_leases", "only_tokens_grant_a_lock",
    "follows_its_cluster",
    "resets_a_connection_that_has_lost_a_request", "resets_a_tls_connection_that_has_lost_a_request",
}


def drivers(_folder):
    return {"shell": [sys.executable, Path(__file__).resolve().parents[1] / "drivers/shell/driver.py", BINARY]}
