//! Checks the rule of the quota without a server.

use super::Level::{Critical, Exhausted, Normal, Tight};
use super::*;

const NEW_KEY: Cost = Cost::new(Purpose::Growth, Added::Arguments);
const DEADLINE: Cost = Cost::new(Purpose::Release, Added::Attribute);

/// The bytes that `take` admits in requests of 128 bytes.
fn admitted_bytes(mut take: impl FnMut(usize) -> bool) -> usize {
    128 * (0..100_000).take_while(|_| take(128)).count()
}

#[test]
fn level_of_memory_rises_in_equal_steps() {
    let step = 1_000;
    let levels = [0, 1, step, step + 1, 2 * step, 2 * step + 1, u64::MAX].map(|excess| Level::of_memory(excess, step));
    assert_eq!(levels, [Normal, Tight, Tight, Critical, Critical, Exhausted, Exhausted]);
}

#[test]
fn each_cost_has_its_highest_levels() {
    let callers = [Caller::Client, Caller::Script { may_hold_lock: false }, Caller::Script { may_hold_lock: true }];
    for (cost, memory, disk) in [
        (Cost::GROWTH, Normal, [Normal, Normal, Tight]),
        (Cost::new(Purpose::Replacement, Added::Nothing), Normal, [Tight; 3]),
        (Cost::UPDATE, Exhausted, [Normal, Tight, Tight]),
        (Cost::new(Purpose::Release, Added::Arguments), Tight, [Critical; 3]),
        (DEADLINE, Exhausted, [Critical; 3]),
        (Cost::RELEASE, Exhausted, [Critical; 3]),
        (Cost::RELEASE.logging(0), Exhausted, [Normal; 3]),
        (Cost::DELETION, Exhausted, [Exhausted, Critical, Critical]),
    ] {
        let levels = (cost.highest_memory_level(), callers.map(|caller| cost.highest_disk_level(caller)));
        assert_eq!(levels, (memory, disk), "{cost:?}");
    }
}

#[test]
fn loop_of_other_writes_leaves_allowance_for_a_release_and_for_a_deadline() {
    let mut allowance = Allowance::default();
    let admitted = [Cost::GROWTH, NEW_KEY, Cost::RELEASE, DEADLINE]
        .map(|cost| admitted_bytes(|bytes| allowance.take(cost, bytes)));
    assert_eq!(admitted, [0, SMALL_WRITE_BYTES, ALLOWANCE_BYTES - SMALL_WRITE_BYTES, ALLOWANCE_BYTES]);
}

#[test]
fn lock_with_a_long_name_gets_its_deadline() {
    let mut allowance = Allowance::default();
    assert_eq!([(); 2].map(|()| allowance.take(DEADLINE, 10 * ALLOWANCE_BYTES)), [true, false]);
}
