//! Leaders and followers, without a journal.

use super::*;
use crate::storage::journal::Effects;

fn entry(at: i64, effects: &[&[&[u8]]]) -> Entry {
    let mut entry = Entry { at: Millis(at), effects: Effects::default() };
    effects.iter().for_each(|argv| entry.effects.push(0, argv));
    entry
}

fn follower(now: i64) -> Dataset {
    let clock = Arc::new(Clock::manual(Millis(now)));
    let mut dataset = Dataset::new(1, EncodingLimits::default(), true, clock);
    dataset.step_down();
    dataset.install(|_| Ok(())).expect("no entries");
    dataset
}

/// The clock of this server is an hour fast or slow. The lease still lasts as long as the leader before has promised.
#[test]
fn a_new_leader_continues_the_time_of_the_one_before() {
    for clock in [1_000, 5_000_000, 9_000_000] {
        let mut dataset = follower(clock);
        dataset.apply(&entry(5_000_000, &[&[b"SET", b"lock", b"a", b"PXAT", b"5001000"]])).expect("valid");
        // As each request does, which this server then refuses.
        dataset.read_clock();
        dataset.apply(&entry(5_000_400, &[&[b"SET", b"other", b"b"]])).expect("valid");
        dataset.clock.advance_us(60_000_000);
        dataset.promote(3);
        assert_eq!((dataset.term(), dataset.now), (3, Millis(5_000_400)));
        dataset.clock.advance_us(600_000);
        dataset.read_clock();
        assert!(!dataset.expire_one() && dataset.db_handle(0).exists(b"lock"));
        dataset.clock.advance_us(1_000);
        dataset.read_clock();
        assert!(dataset.expire_one() && !dataset.expire_one());
        assert!(dataset.db_handle(0).exists(b"other"));
    }
}

#[test]
fn the_first_leader_of_a_cluster_begins_with_its_own_clock() {
    let mut dataset = follower(7_000);
    dataset.clock.advance_us(1_000_000);
    dataset.promote(1);
    assert_eq!(dataset.now, Millis(8_000));
}

#[test]
fn a_halted_server_keeps_its_role_and_the_time_at_which_it_halted() {
    let mut dataset = follower(7_000);
    dataset.promote(1);
    dataset.clock.advance_us(1_000_000);
    dataset.halt();

    dataset.clock.advance_us(1_000_000);
    dataset.read_clock();
    dataset.step_down();
    assert_eq!((dataset.role(), dataset.now), (Role::Halted, Millis(8_000)));
}

#[test]
fn an_entry_of_a_server_with_more_databases_is_refused() {
    let mut entry = entry(5_000, &[]);
    entry.effects.push(12, &[b"SET", b"lock", b"a"]);
    let error = follower(0).apply(&entry).expect_err("there is only one");
    assert_eq!(error, "the setting `databases` must be at least 13");
}

/// The journal stores ZRANGESTORE and ZREMRANGEBYLEX as they were sent.
#[test]
fn snapshot_does_not_change_lexicographic_ranges_of_members_with_different_scores() {
    let mut stage = crate::testing::transcript::Stage::new();
    (0..500).for_each(|n| stage.play(&format!("A: ZADD z {} m{n:03}\nA= :1", n * 7919 % 503)));
    let [before, after] = [(); 2].map(|()| {
        let count = |n| {
            stage.play(&format!("A: ZRANGESTORE d z - [m{n:03} BYLEX"));
            stage.next_reply("A")
        };
        let counts: Vec<_> = (0..500).step_by(25).map(count).collect();
        *stage.engine.state_mut() = stage.engine.copy_state();
        counts
    });
    assert_eq!(before, after);
}

#[test]
fn image_of_a_follower_has_the_time_of_the_leader() {
    let mut dataset = follower(9_000_000);
    dataset.apply(&entry(5_000_000, &[&[b"SET", b"lock", b"a", b"PXAT", b"5001000"]])).expect("valid");
    let anchor = dataset.clock_anchor();
    dataset.promote(1);
    assert_eq!(anchor, dataset.clock.anchor());
}
