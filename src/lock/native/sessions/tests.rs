//! How long the holds of sessions last.

use super::*;
use crate::base::time::Clock;

const TIMEOUT_MS: i64 = 10_000;

fn hold(item: u32) -> HoldId {
    HoldId::new(0, item)
}

fn at(ms: i64) -> Deadline {
    Deadline { at: Millis(ms), wall: false }
}

/// Each client takes its hold at time 0.
fn holding(pairs: impl IntoIterator<Item = (ClientId, u32)>) -> SessionLocks {
    let mut sessions = SessionLocks::default();
    sessions.extend(Millis(0), TIMEOUT_MS);
    pairs.into_iter().for_each(|(client, item)| sessions.add_hold(hold(item), client, Millis(0)));
    sessions
}

/// The holds that are released when the timer runs at `ms`.
fn released_at(sessions: &mut SessionLocks, ms: i64) -> Vec<u32> {
    sessions.extend(Millis(ms), TIMEOUT_MS);
    sessions.run_timers(Millis(ms), false);
    sessions.take_ended(|_| 1).into_iter().map(|(hold, _)| hold.item).collect()
}

#[test]
fn the_lease_is_the_timeout_however_many_holds_there_are() {
    let mut sessions = holding((0..50_000).map(|item| (1, item)));
    sessions.extend(Millis(3_600_000), TIMEOUT_MS);
    assert_eq!(sessions.deadline(hold(7), at(10_000)), at(3_610_000));
    assert_eq!(sessions.deadline(hold(7), at(9_000_000)), at(9_000_000), "a longer deadline stays");
    assert_eq!(sessions.deadline(hold(50_000), at(10_000)), at(10_000), "of another key");
    assert!(sessions.keeps(hold(7), Millis(i64::MAX)) && sessions.next_timer().is_none());
}

#[test]
fn the_way_in_which_a_connection_ends_decides_when_its_holds_are_released() {
    for (ending, end_ms) in [(Ending::Closed, 3000), (Ending::Unreachable, 10_000), (Ending::Interrupted, 13_000)] {
        let mut sessions = holding([(1, 1)]);
        sessions.end_client(1, ending, Millis(3000));
        if ending != Ending::Closed {
            assert!(released_at(&mut sessions, end_ms - 1).is_empty(), "{ending:?}");
        }
        assert_eq!(released_at(&mut sessions, end_ms), [1], "{ending:?}");
        assert!(sessions.by_id.is_empty() && !sessions.has_holds());
    }
}

#[test]
fn a_hold_lasts_until_its_last_session_has_ended() {
    let mut sessions = holding([(1, 1), (1, 2), (2, 2)]);
    sessions.end_client(1, Ending::Closed, Millis(0));
    assert_eq!(released_at(&mut sessions, 0), [1]);
    sessions.end_client(2, Ending::Closed, Millis(0));
    assert_eq!(released_at(&mut sessions, 0), [2]);
}

#[test]
fn a_removed_hold_is_not_released_when_another_key_has_its_id() {
    let mut sessions = holding([(1, 1), (1, 2)]);
    sessions.remove_hold(hold(1));
    sessions.add_hold(hold(1), 2, Millis(0));
    sessions.end_client(1, Ending::Closed, Millis(0));
    assert_eq!(released_at(&mut sessions, 0), [2]);
    assert!(sessions.is_holder(2));
}

#[test]
fn a_hold_expires_if_its_release_is_delayed() {
    let mut sessions = holding([(1, 1)]);
    sessions.end_client(1, Ending::Closed, Millis(5000));
    sessions.extend(Millis(15_000), TIMEOUT_MS);
    assert_eq!(sessions.deadline(hold(1), at(10_000)), at(15_000));
    assert!(sessions.keeps(hold(1), Millis(15_000)) && !sessions.keeps(hold(1), Millis(15_001)));
}

#[test]
fn a_hold_from_before_a_restart_outlives_a_short_connection() {
    let mut sessions = holding([]);
    sessions.adopt(hold(1), at(8000), Millis(0));
    sessions.add_hold(hold(1), 1, Millis(0));
    sessions.end_client(1, Ending::Closed, Millis(1));
    assert!(released_at(&mut sessions, 7999).is_empty());
    assert_eq!(released_at(&mut sessions, 8000), [1]);
}

#[test]
fn swapped_holds_keep_their_sessions() {
    let mut sessions = holding([(1, 1)]);
    sessions.add_hold(HoldId::new(1, 1), 2, Millis(0));
    sessions.swap_databases(0, 1);
    assert_eq!([hold(1), HoldId::new(1, 1)].map(|hold| sessions.clients_of(hold)), [[Some(2)], [Some(1)]]);
}

#[test]
fn a_session_with_many_holds_does_not_delay_the_release_of_others() {
    let mut sessions = holding((1..5000).map(|item| (1, item)).chain([(2, 0)]));
    sessions.end_client(1, Ending::Closed, Millis(0));
    assert_eq!(released_at(&mut sessions, 0).len(), HOLDS_AT_ONCE);
    sessions.end_client(2, Ending::Closed, Millis(0));
    assert!(!sessions.is_release_due(), "until the timer has run");
    assert_eq!(released_at(&mut sessions, 0)[1], 0);
}

#[test]
fn measured_hold_of_many_sessions_is_released_in_linear_time() {
    let (mut sessions, clock) = (holding((0..100_000).map(|client| (client, 1))), Clock::system());
    (0..100_000).for_each(|client| sessions.end_client(client, Ending::Closed, Millis(0)));
    let start = clock.now();
    while released_at(&mut sessions, 0).is_empty() {
        assert!(clock.now().since(start) < 10_000);
    }
    assert!(!sessions.has_holds());
}
