//! Where the entries of the Raft log are on the disk, and which terms they have. It does no I/O.

use crate::storage::journal::{EntryId, Span};
use std::collections::VecDeque;
use std::ops::Range;

/// The length of a run with several entries, and so of one read. In tests a log has several runs, too.
const RUN_BYTES_MAX: u64 = if cfg!(test) { 500 } else { 1 << 20 };

/// Entries of one term that follow each other in one segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) term: u64,
    pub(super) indices: Range<u64>,
    /// It can also contain watermarks, and later entries that were replaced.
    pub(super) span: Span,
}

/// The written entries. It takes memory for each megabyte of the log, not for each entry.
#[derive(Debug, Default)]
pub(super) struct LogIndex {
    /// Invariant: each run begins with the index after the one before it.
    runs: VecDeque<Run>,
}

impl LogIndex {
    /// Notes an entry that was written. It replaces all with its index and later ones.
    pub(super) fn push(&mut self, EntryId { term, index }: EntryId, span: Span) {
        while self.runs.back().is_some_and(|run| run.indices.start >= index) {
            self.runs.pop_back();
        }
        if let Some(run) = self.runs.back_mut() {
            assert!(index <= run.indices.end, "an entry is missing");
            let continues = (run.term, run.indices.end, run.span.segment) == (term, index, span.segment);
            if continues && span.end - run.span.start <= RUN_BYTES_MAX {
                (run.indices.end, run.span.end) = (index + 1, span.end);
                return;
            }
            run.indices.end = index;
        }
        self.runs.push_back(Run { term, indices: index..index + 1, span });
    }

    /// The run with this entry. O(log n).
    pub(super) fn find(&self, index: u64) -> Option<&Run> {
        let run = self.runs.get(self.runs.partition_point(|run| run.indices.end <= index))?;
        run.indices.contains(&index).then_some(run)
    }

    /// Goes back from the entry `index` by whole runs of at most `bytes` in all. Returns the entry before them.
    pub(super) fn go_back(&self, mut index: u64, mut bytes: u64) -> u64 {
        while let Some(run) = self.find(index)
            && let Some(left_bytes) = bytes.checked_sub(run.span.end - run.span.start)
        {
            bytes = left_bytes;
            index = run.indices.start - 1;
        }
        index
    }

    /// Removes the runs that have no entry after `index`.
    pub(super) fn remove_until(&mut self, index: u64) {
        self.runs.drain(..self.runs.partition_point(|run| run.indices.end <= index + 1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Each step is the number of replaced entries, the length of the new one, and whether it begins a segment.
        #[test]
        fn each_entry_is_the_first_with_its_index_in_its_run(
            steps in prop::collection::vec((prop::sample::select(&[0, 0, 0, 0, 1, 3]), 1..600_u64, 0..8_u8), 1..60),
        ) {
            let (mut log_index, mut log, mut written) = (LogIndex::default(), Vec::new(), Vec::new());
            let (mut term, mut span) = (1, Span { segment: 1, start: 0, end: 0 });
            for (replaced, bytes, segment_choice) in steps {
                log.truncate(log.len().saturating_sub(replaced));
                term += u64::from(replaced > 0);
                span = match segment_choice {
                    0 => Span { segment: span.segment + 1, start: 0, end: bytes },
                    _ => Span { start: span.end, end: span.end + bytes, ..span },
                };
                let id = EntryId { term, index: log.len() as u64 + 1 };
                log_index.push(id, span);
                log.push((id, span));
                written.push((id, span));
            }
            let removed = log.len() / 3;
            log_index.remove_until(removed as u64);
            for entry in &log[removed..] {
                let run = log_index.find(entry.0.index).expect("it was written");
                let Span { segment, start, end } = run.span;
                let is_read = |it: Span| it.segment == segment && (start..end).contains(&it.start);
                let found = written.iter().find(|(id, span)| id.index == entry.0.index && is_read(*span));
                prop_assert_eq!((found, run.term), (Some(entry), entry.0.term));
                prop_assert!(run.span == entry.1 || end - start <= RUN_BYTES_MAX);
            }
            prop_assert_eq!(log_index.find(log.len() as u64 + 1), None);
        }
    }
}
