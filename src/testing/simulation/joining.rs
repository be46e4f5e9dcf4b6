//! A node joins a cluster, and the leader's snapshot replaces its log while its engine reads that log. In a `World`
//! nothing happens during a read, so this test steps the nodes itself.

use crate::base::time::{Clock, LoggedTime, Machine, Millis};
use crate::config::Config;
use crate::storage::journal::{Entry, Memory, NodeId, Simulated, Wal, WalOptions};
use crate::storage::replication::{Members, Membership, RaftOptions, Stepper};
use crate::testing::transcript::Stage;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};

/// Opens the logs of a first leader that has one key, and of an empty node on `disk`. The returned function lets both
/// nodes run for two seconds.
fn open_pair(disk: &Simulated) -> ([Wal; 2], impl FnMut() + Send + use<>) {
    let mut entry = Entry::default();
    entry.effects.push(0, &[b"SET", b"key", b"value"]);
    let machine = Machine::manual(Millis(0));
    let (sender, messages) = mpsc::channel();
    let open = |node: NodeId, disk: &Simulated| {
        let options = RaftOptions { is_first_leader: node == 1, ..RaftOptions::new(node, Members::voting([1, 2]), 1) };
        let (sender, clock) = (sender.clone(), Clock::resume(machine.clone(), LoggedTime::default()));
        let send = Arc::new(move |to: NodeId, message: Vec<u8>| _ = sender.send((node, to, message)));
        Stepper::open(disk, &WalOptions::default(), clock, Membership { options, send }).expect("a sound disk")
    };
    let (first, newcomer) = (open(1, &Simulated::with_log(&[entry])), open(2, disk));
    let mut steppers = [first.1, newcomer.1];
    let run = move || {
        for _ in 0..200 {
            machine.advance_us(10_000);
            for stepper in &mut steppers {
                assert!(stepper.run_until_idle());
            }
            messages.try_iter().for_each(|(from, to, message)| steppers[to as usize - 1].receive(from, message));
        }
    };
    ([first.0, newcomer.0], run)
}

#[test]
fn a_node_joins_although_a_snapshot_replaces_the_files_that_it_reads() {
    for interrupted in 0.. {
        let disk = Simulated::default();
        let ([_first, log], mut run) = open_pair(&disk);
        let (first_segment, reads) = (disk.segments()[0], Arc::new(AtomicUsize::new(0)));
        let counter = Arc::clone(&reads);
        disk.before_read(move || {
            if counter.fetch_add(1, Ordering::Relaxed) == interrupted {
                run();
            }
        });
        let mut engine = Stage::with_journal(Config::default(), Box::new(Memory::following())).engine;
        assert_eq!(engine.join_cluster(|_, _| Ok(log)), Ok(()), "snapshot before read {interrupted}");
        if reads.load(Ordering::Relaxed) <= interrupted {
            assert!(interrupted >= 2, "the engine reads the manifest and a segment");
            break;
        }
        assert!(!disk.segments().contains(&first_segment), "the snapshot has replaced the log");
        engine.recover_if_lost();
        assert_eq!(engine.state().key_count(), 1);
    }
}
