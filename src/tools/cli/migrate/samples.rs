//! [`Samples`]: a few requests of each kind that the source has accepted, so that the checks can ask the target about
//! them.
//!
//! Two requests are of one kind if they have the same user, command, and names of keys or channels. A name hides each
//! word with a digit, but a permission may depend on one, as in `~shop:v2:*`. So a kind has several samples, whose keys
//! differ before their last segment.

use crate::execution::engine::RegisteredCommand;
use crate::protocol::request::{Argv, Owned};
use ahash::AHashMap;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const SAMPLES_OF_KIND_MAX: usize = 16;
/// Above this size, only a new command of a user gets a sample.
const BYTES_MAX: usize = 8 << 20;
/// Longer than each option. No permission depends on the rest of a value.
const VALUE_BYTES_MAX: usize = 32;

pub(super) struct Sample {
    variant: u64,
    pub(super) user: Vec<u8>,
    pub(super) row: &'static RegisteredCommand,
    pub(super) request: Owned,
}

#[derive(Clone, Copy)]
pub(super) struct SampleId {
    kind: u64,
    variant: u64,
}

#[derive(Default)]
pub(super) struct Samples {
    by_kind: AHashMap<u64, Vec<Sample>>,
    bytes: usize,
}

impl Samples {
    /// `targets` are the positions of the keys and channels, and `names_hash` is a hash of their names. Returns an id
    /// if the request has become a sample.
    pub(super) fn add(
        &mut self,
        user: &[u8],
        (row, argv): (&'static RegisteredCommand, Argv<'_>),
        targets: &[usize],
        names_hash: u64,
    ) -> Option<SampleId> {
        let command = xxh3_64_with_seed(user, row.id as u64);
        let id = if self.bytes < BYTES_MAX {
            let variant = targets.iter().fold(0, |hash, at| xxh3_64_with_seed(without_last_segment(argv[*at]), hash));
            SampleId { kind: command ^ names_hash, variant }
        } else {
            SampleId { kind: command, variant: 0 }
        };
        let samples = self.by_kind.entry(id.kind).or_default();
        if samples.len() >= SAMPLES_OF_KIND_MAX || samples.iter().any(|sample| sample.variant == id.variant) {
            return None;
        }

        let mut shortened = Vec::from_iter(argv.iter().map(|word| &word[..word.len().min(VALUE_BYTES_MAX)]));
        targets.iter().for_each(|at| shortened[*at] = argv[*at]);
        let request = Owned::new(&shortened);
        self.bytes += size_of::<Sample>() + request.memory_usage();
        samples.push(Sample { variant: id.variant, user: user.to_vec(), row, request });
        Some(id)
    }

    /// The source has refused the request.
    pub(super) fn remove(&mut self, id: SampleId) {
        let Some(samples) = self.by_kind.get_mut(&id.kind) else { return };
        for sample in samples.extract_if(.., |sample| sample.variant == id.variant) {
            self.bytes -= size_of::<Sample>() + sample.request.memory_usage();
        }
        if samples.is_empty() {
            self.by_kind.remove(&id.kind);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Sample> {
        self.by_kind.values().flatten()
    }
}

fn without_last_segment(key: &[u8]) -> &[u8] {
    &key[..key.iter().rposition(|byte| b":/._-".contains(byte)).unwrap_or(0)]
}
