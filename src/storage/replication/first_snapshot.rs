//! Turns the log of a single server into that of the first node of a cluster. The log of a node whose cluster has lost
//! its majority becomes that of a new cluster in the same way.

use crate::storage::journal::{ClosedLog, EntryId, NodeId, StoredHardState, WalError};

/// The entry that the data of the single server count as.
const FIRST: EntryId = EntryId { term: 1, index: 1 };

/// Makes all entries of the log the first snapshot of the cluster. Does nothing if the log is new, or belongs to a
/// node already, except to the one with the id `former`. One write of the manifest decides: after a crash, the log
/// belongs to its earlier owner or to `node`.
pub(super) fn found_cluster(log: &ClosedLog, node: NodeId, former: Option<NodeId>) -> Result<(), WalError> {
    let hard_state = log.hard_state()?;
    let is_former = former == Some(hard_state.node);
    if hard_state != StoredHardState::default() && !is_former {
        return Ok(());
    }
    let hard_state = StoredHardState { node, term: FIRST.term, vote: 0, committed: FIRST.index };
    // A majority may have had entries of which this node does not know that they are committed.
    let committed = is_former.then_some(u64::MAX);
    if log.replace_by_snapshot(committed, FIRST, hard_state)? && is_former {
        tracing::warn!(
            "This node bootstraps a new cluster with its data. Changes that only other nodes had are missing"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::journal::wal_tests::{entries, open, options, recovered, take_snapshot, write};
    use crate::storage::journal::{Journal, Simulated, Wal};
    use crate::storage::replication::startup::run_node;
    use crate::storage::replication::{Members, Membership, RaftOptions};
    use rand::SeedableRng;
    use rand::rngs::SmallRng;
    use std::sync::Arc;

    fn open_first_leader(disk: &Simulated) -> Result<Wal, WalError> {
        open_node(disk, 7, None)
    }

    fn open_node(disk: &Simulated, node: NodeId, former: Option<NodeId>) -> Result<Wal, WalError> {
        let options_of_node =
            RaftOptions { is_first_leader: true, former, ..RaftOptions::new(node, Members::voting([node]), 1) };
        let membership = Membership { options: options_of_node, send: Arc::new(|_, _| ()) };
        run_node(disk.log_of_node(&options())?, membership)
    }

    /// The power fails after each operation in turn. The log then belongs to the single server or to the node, and has
    /// all entries.
    #[test]
    fn a_power_failure_during_the_bootstrap_loses_nothing() {
        let random = &mut SmallRng::seed_from_u64(0);
        let disk = Simulated::default();
        let mut wal = open(&disk).expect("an empty directory");
        write(&mut wal, 1, 40);
        take_snapshot(&mut wal);
        write(&mut wal, 41, 70);
        drop(wal);
        let mut bootstrapped = 0;
        for operations in 0..40 {
            let disk = disk.copy();
            disk.fail_after(operations);
            drop(open_first_leader(&disk));
            let disk = disk.after_power_failure(random, 0.5);
            match open(&disk) {
                Ok(mut wal) => assert!(recovered(&mut wal) == entries(1..=70), "{operations} operations"),
                Err(WalError::Membership(_)) => bootstrapped += 1,
                Err(error) => panic!("{operations} operations: {error}"),
            }
            for _ in 0..2 {
                let mut wal = open_first_leader(&disk).expect("a log of either kind");
                assert!(recovered(&mut wal) == entries(1..=70), "{operations} operations");
                while wal.try_lead().is_none() {
                    wal.take_committed(&mut |_| Ok(())).expect("valid entries");
                }
            }
        }
        assert!((1..40).contains(&bootstrapped), "{bootstrapped} bootstrapped");
    }

    /// The power fails after each operation in turn.
    #[test]
    fn a_node_bootstraps_a_new_cluster_with_its_data() {
        let random = &mut SmallRng::seed_from_u64(0);
        // Returns the entries that are committed only now.
        let lead = |wal: &mut Wal| {
            let mut committed = Vec::new();
            while wal.try_lead().is_none() {
                let take = &mut |entry| {
                    committed.push(entry);
                    Ok(())
                };
                wal.take_committed(take).expect("valid entries");
            }
            committed
        };
        let disk = Simulated::default();
        let mut wal = open_first_leader(&disk).expect("an empty directory");
        lead(&mut wal);
        write(&mut wal, 1, 40);
        drop(wal);
        assert!(matches!(open_node(&disk, 8, None), Err(WalError::Membership(_))));
        for operations in 0..40 {
            let disk = disk.copy();
            disk.fail_after(operations);
            drop(open_node(&disk, 8, Some(7)));
            let disk = disk.after_power_failure(random, 0.5);
            for start in 0..3_u64 {
                let mut wal = open_node(&disk, 8, Some(7)).expect("a log of either node");
                let count = 40 + 10 * start;
                let found = [recovered(&mut wal), lead(&mut wal)].concat();
                assert!(found == entries(1..=count), "{operations} operations, start {start}");
                entries(count + 1..=count + 10).iter().for_each(|entry| _ = wal.append(entry));
            }
            assert!(matches!(open_first_leader(&disk), Err(WalError::Membership(_))));
        }
    }

    #[test]
    fn a_node_without_records_bootstraps_a_new_cluster() {
        let disk = Simulated::default();
        for (node, former) in [(7, None), (8, Some(7)), (8, Some(7))] {
            let mut wal = open_node(&disk, node, former).expect("a log of either node");
            assert!(recovered(&mut wal).is_empty());
            while wal.try_lead().is_none() {
                wal.take_committed(&mut |_| Ok(())).expect("valid entries");
            }
        }
    }

    #[test]
    fn a_node_compacts_its_log() {
        let disk = Simulated::default();
        let open = || {
            let mut wal = open_first_leader(&disk).expect("a sound log");
            while wal.try_lead().is_none() {
                wal.take_committed(&mut |_| Ok(())).expect("valid entries");
            }
            wal
        };
        let mut wal = open();
        write(&mut wal, 1, 80);
        take_snapshot(&mut wal);
        // The log's thread publishes it.
        while disk.snapshots() != [80] {
            std::thread::yield_now();
        }
        write(&mut wal, 81, 120);
        take_snapshot(&mut wal);
        while disk.snapshots() != [120, 80] {
            std::thread::yield_now();
        }
        drop(wal);
        assert!(disk.segments()[0] > 40);
        assert!(recovered(&mut open()) == entries(1..=120));
    }
}
