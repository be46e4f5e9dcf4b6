//! What a [`Handover`] needs so that nodes of older versions can read and write it.
//!
//! Its encoding begins with the fields of the first version. Each later feature level has appended one list. A handover
//! is the end of its message, so the sender omits the empty lists at its end, and the receiver takes a missing list for
//! an empty one. A sender therefore only has to empty the lists that the cluster's level does not have.
//!
//! | from level | appended list |
//! |---|---|
//! | 2 | `places`, which replaces `older_places` |
//! | 3 | `holds` |
//! | 4 | `links` |
//! | 5 | `watches` |
//! | 7 | `confirmations`; below, no session is copied ahead |

use super::handover::Handover;
use crate::base::time::Millis;
use crate::lock::queue::{HandedPlace, Queues};
use crate::storage::journal::Journal;
use crate::storage::replication::FeatureLevel;
use crate::storage::replication::mistake::{Mistake, is_made};
use borsh::{BorshDeserialize, BorshSerialize};
use std::io::{self, Read, Write};
use std::ops::RangeInclusive;

/// The places in the queues below feature level 2, which knows only exclusive locks on one key. Empty otherwise.
#[derive(Default, BorshSerialize, BorshDeserialize)]
pub(super) struct OlderPlaces(Vec<HandedPlace>);

impl OlderPlaces {
    pub(super) fn import(self, queues: &mut Queues, now: Millis) {
        self.0.into_iter().for_each(|place| queues.import_plain(place, now));
    }
}

/// Otherwise the links of agents close, and the agents restore their connections as after a crash.
pub(super) fn can_hand_over_links(level: FeatureLevel) -> bool {
    level >= FeatureLevel::FOUR
}

impl Handover {
    /// Removes what a cluster with this feature level cannot read.
    pub(super) fn reduce_to(&mut self, level: FeatureLevel, queues: &Queues) {
        if level < FeatureLevel::FIVE {
            self.watches.clear();
        }
        if level < FeatureLevel::THREE {
            self.holds.clear();
        }
        if level < FeatureLevel::TWO {
            self.places.clear();
            self.older_places = OlderPlaces(queues.export_plain());
        }
    }
}

impl BorshSerialize for Handover {
    fn serialize<W: Write>(&self, writer: &mut W) -> io::Result<()> {
        (self.term, self.entry, &self.sessions, &self.session_locks, &self.older_places, &self.waits)
            .serialize(writer)?;

        match (&self.places[..], &self.holds[..], &self.links[..], &self.watches[..], &self.confirmations[..]) {
            ([], [], [], [], []) => Ok(()),
            (places, [], [], [], []) => places.serialize(writer),
            (places, holds, [], [], []) => (places, holds).serialize(writer),
            (places, holds, links, [], []) => (places, holds, links).serialize(writer),
            (places, holds, links, watches, []) => (places, holds, links, watches).serialize(writer),
            all => all.serialize(writer),
        }
    }
}

impl BorshDeserialize for Handover {
    fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
        let (term, entry, sessions, session_locks, older_places, waits) = BorshDeserialize::deserialize_reader(reader)?;
        Ok(Self {
            term,
            entry,
            sessions,
            session_locks,
            older_places,
            waits,
            places: read_unless_missing(reader)?,
            holds: read_unless_missing(reader)?,
            links: read_unless_missing(reader)?,
            watches: read_unless_missing(reader)?,
            confirmations: read_unless_missing(reader)?,
            copies: Vec::new(),
        })
    }
}

fn read_unless_missing<T: BorshDeserialize>(reader: &mut impl Read) -> io::Result<Vec<T>> {
    let mut first = [0];
    if reader.read(&mut first)? == 0 { Ok(Vec::new()) } else { Vec::deserialize_reader(&mut first.chain(reader)) }
}

/// How two nodes name the entry in a handover.
#[derive(Clone, Copy)]
pub(super) enum Numbering {
    /// By its number in the Raft log.
    Raft,
    /// By its position in their own journals. These agree only until a node loses an entry or gets a snapshot, but
    /// programs below level 3 know nothing else.
    Positions,
}

impl Numbering {
    /// The one to use with a program that supports `level`. The level of the cluster does not matter.
    pub(super) fn with_peer(level: FeatureLevel) -> Self {
        if level < FeatureLevel::THREE || is_made(Mistake::CompareOwnPositions) { Self::Positions } else { Self::Raft }
    }

    /// The entries after each of which State is the same as after the newest one.
    pub(super) fn current_entries(self, journal: &dyn Journal) -> RangeInclusive<u64> {
        match (self, journal.current_entries()) {
            (Self::Raft, Some(entries)) => entries,
            _ => journal.last().index..=journal.last().index,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_lists_at_the_end_are_neither_needed_nor_written() {
        let first_version = borsh::to_vec(&(7_u64, 9_u64, [0_u32; 4])).expect("in memory");
        let handover: Handover = borsh::from_slice(&first_version).expect("a handover");
        assert_eq!((handover.term, handover.entry), (7, 9));
        assert_eq!(borsh::to_vec(&handover).expect("in memory"), first_version);

        let appended = borsh::to_vec(&([0_u32; 4], vec![Some(5_u64)])).expect("in memory");
        let newest = [first_version, appended].concat();
        let handover: Handover = borsh::from_slice(&newest).expect("a handover");
        assert_eq!(handover.confirmations, [Some(5)]);
        assert_eq!(borsh::to_vec(&handover).expect("in memory"), newest);
    }
}
