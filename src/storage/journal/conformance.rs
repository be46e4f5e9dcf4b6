//! The suite that every kind of journal passes.

use super::{Entry, Flaky, FsyncPolicy, Journal, Memory, Position, Progress, Wal, WalError, WalOptions, WriteClass};
use crate::base::time::Millis;
use crate::storage::replication::{Members, Membership, RaftOptions};
use std::sync::Arc;

fn entry(n: u8) -> Entry {
    let mut entry = Entry { at: Millis(i64::from(n)), ..Entry::default() };
    entry.effects.push(0, &[b"SET", b"k", &[n]]);
    entry
}

fn committed(journal: &dyn Journal) -> Position {
    assert_eq!(journal.is_lost(), matches!(journal.progress(), Progress::Lost { .. }));
    match journal.progress() {
        Progress::Good { committed, durable } => {
            assert!(committed <= journal.last() && durable <= journal.last());
            committed
        }
        Progress::Lost { after } => after,
    }
}

fn recovered(journal: &mut dyn Journal) -> Vec<Entry> {
    let mut entries = Vec::new();
    let keep = &mut |entry| {
        entries.push(entry);
        Ok(())
    };
    journal.recover(keep).expect("what was written can be read");
    entries
}

/// `sync` makes the journal commit all it was given.
fn conforms(mut journal: Box<dyn Journal>, sync: impl Fn(&dyn Journal)) {
    assert_eq!(journal.last(), Position::default());
    let mut before = Position::default();
    for n in 1..=50 {
        let seen = committed(&*journal);
        let at = journal.append(&entry(n));
        assert!(at > before, "positions strictly increase");
        assert_eq!(journal.last(), at);
        assert!(committed(&*journal) >= seen, "committed never decreases");
        before = at;
    }
    if let Some(start) = journal.flush() {
        start(None);
    }
    sync(&*journal);
    assert_eq!(committed(&*journal), before);
    if journal.records() {
        assert_eq!(recovered(&mut *journal), (1..=50).map(entry).collect::<Vec<_>>());
    }
    for class in WriteClass::ALL {
        assert_eq!(journal.check_space(*class), Ok(()));
    }
}

#[test]
fn memory_conforms() {
    conforms(Box::new(Memory::new()), |_| ());
    conforms(Box::new(Memory::keeping()), |_| ());
}

#[test]
fn flaky_conforms_when_nothing_is_injected() {
    let journal = Flaky::new();
    conforms(Box::new(journal.clone()), |_| journal.commit_all());
}

#[test]
fn the_log_conforms() {
    let dir = std::env::temp_dir().join(format!("holdfast-log-{}", std::process::id()));
    for fsync in [FsyncPolicy::Always, FsyncPolicy::EverySecond, FsyncPolicy::Never] {
        let log = Wal::open(&dir, &WalOptions { fsync, ..WalOptions::default() }, 0).expect("a directory");
        conforms(Box::new(log), |log| {
            while committed(log) < log.last() {
                std::thread::yield_now();
            }
        });
        assert!(Wal::exists(&dir));
        std::fs::remove_dir_all(&dir).expect("it is there");
    }
}

#[test]
fn directory_that_cannot_be_read_may_contain_a_log() {
    let link = std::env::temp_dir().join(format!("holdfast-unreadable-{}", std::process::id()));
    assert!(!Wal::exists(&link));
    // Permissions would not apply to root.
    std::os::unix::fs::symlink(&link, &link).expect("a link to itself");
    let exists = Wal::exists(&link);
    std::fs::remove_file(&link).expect("it is there");
    assert!(exists);
}

#[test]
fn the_log_of_a_cluster_with_one_node_conforms() {
    let dir = std::env::temp_dir().join(format!("holdfast-member-{}", std::process::id()));
    let membership = Membership { options: RaftOptions::new(7, Members::voting([7]), 1), send: Arc::new(|_, _| ()) };
    let open = || {
        let mut log = Wal::open_member(&dir, &WalOptions::default(), membership.clone()).expect("a directory");
        while log.try_lead().is_none() {
            log.take_committed(&mut |_| Ok(())).expect("valid entries");
        }
        log
    };
    conforms(Box::new(open()), |log| {
        while committed(log) < log.last() {
            std::thread::yield_now();
        }
    });
    assert_eq!(recovered(&mut open()), (1..=50).map(entry).collect::<Vec<_>>());
    assert!(matches!(Wal::open(&dir, &WalOptions::default(), 0), Err(WalError::Membership(_))));
    std::fs::remove_dir_all(&dir).expect("it is there");
}

#[test]
fn after_lost_only_committed_entries_come_back_and_positions_go_on_rising() {
    let handle = Flaky::new();
    let mut journal = handle.clone();
    journal.append(&entry(1));
    handle.commit_all();
    let second = journal.append(&entry(2));
    handle.lose();
    assert_eq!(journal.progress(), Progress::Lost { after: Position { epoch: 0, index: 1 } });
    assert!(journal.is_lost());
    assert_eq!(recovered(&mut journal), vec![entry(1)]);
    assert!(!journal.is_lost());
    assert!(matches!(journal.progress(), Progress::Good { .. }));
    assert!(journal.append(&entry(3)) > second);
}
