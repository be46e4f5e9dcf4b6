//! The order of a queue through a restart.

use crate::config::Config;
use crate::storage::journal::{Flaky, WriteClass};
use crate::testing::transcript::Stage;

/// H holds the locks x and y. A, B and C have waited for a second.
fn with_long_waits() -> (Stage, Flaky) {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    stage.play(
        r#"
        H: MLOCK 2 x y h PX 60000
        A: MLOCK 2 y x a PX 1000 BLOCK 0
        B: LOCK x b PX 1000 BLOCK 0 SHARED
        C: LOCK x c PX 1000 BLOCK 0
        advance 999
        "#,
    );
    assert_eq!(stored_owners(&stage), "");
    stage.advance(1);
    assert_eq!(stored_owners(&stage), "abc");
    (stage, journal)
}

fn stored_owners(stage: &Stage) -> String {
    stage.engine.dataset.state.locks.places().iter().map(|(_, claim)| char::from(claim.owner[0])).collect()
}

fn restart(stage: &mut Stage, journal: &Flaky) {
    journal.commit_all();
    stage.assert_replays();
    stage.assert_reloads();
    journal.lose();
    stage.engine.tick();
}

#[test]
fn owners_keep_their_order_in_whatever_order_they_return() {
    let (mut stage, journal) = with_long_waits();
    restart(&mut stage, &journal);
    stage.play("N: LOCK x n PX 1000 BLOCK 0\nC2: LOCK x c PX 1000 BLOCK 0\nH2: MUNLOCK 2 x y h\nadvance 1500");
    stage.play("B2: LOCK x b PX 1000 BLOCK 0 SHARED\nA2: MLOCK 2 x y a PX 1000 BLOCK 0");
    for (client, waiting) in [("A2", "B2"), ("B2", "C2"), ("C2", "N")] {
        journal.commit_all();
        stage.play(&format!("{client}~ .*\n{waiting}! nothing\nadvance 1001"));
    }
    assert_eq!(stored_owners(&stage), "");
    restart(&mut stage, &journal);
}

#[test]
fn owners_that_do_not_return_delay_others_for_two_seconds() {
    let (mut stage, journal) = with_long_waits();
    restart(&mut stage, &journal);
    stage.play("H2: MUNLOCK 2 x y h\nN: LOCK x n PX 60000 BLOCK 0\nadvance 1999");
    journal.commit_all();
    stage.play("N! nothing\nadvance 1");
    journal.commit_all();
    stage.play("N~ :\nadvance 7999");
    assert_eq!(stored_owners(&stage), "abc");
    stage.advance(1);
    assert_eq!(stored_owners(&stage), "");
}

#[test]
fn the_end_of_a_place_is_in_the_entry_of_its_grant() {
    let (mut stage, journal) = with_long_waits();
    stage.play("H: MUNLOCK 2 x y h");
    journal.commit_all();
    let entries = stage.engine.recovered();
    let names: Vec<_> = entries.last().expect("an entry").effects.borrowed().map(|(_, effect)| effect[0]).collect();
    assert!(names.contains(&&b"HSET"[..]) && names.contains(&&b"PLACE"[..]));
    assert_eq!(stored_owners(&stage), "bc");
}

#[test]
fn the_setting_removes_and_restores_all_places() {
    let (mut stage, journal) = with_long_waits();
    for (value, owners) in [("no", ""), ("yes", "abc")] {
        stage.play(&format!("admin: CONFIG SET lock-queue-durable {value}"));
        assert_eq!(stored_owners(&stage), owners);
    }
    restart(&mut stage, &journal);
}

#[test]
fn places_are_written_when_a_full_disk_has_space_again() {
    let (mut stage, journal) = with_long_waits();
    stage.play("D: LOCK x d PX 1000 BLOCK 0");
    journal.refuse(&[WriteClass::Growth]);
    stage.play("B.close\nadvance 2000");
    assert_eq!(stored_owners(&stage), "abc");
    journal.refuse(&[]);
    stage.engine.tick();
    assert_eq!(stored_owners(&stage), "acd");
    restart(&mut stage, &journal);
}
