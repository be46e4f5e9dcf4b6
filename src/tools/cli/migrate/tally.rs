//! [`Tally`]: how many keys a scan has read, which decides the advice if it takes too long.

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Tally {
    /// About so many keys were scanned, whether they are selected or not.
    pub(super) visited: u64,
    pub(super) selected: u64,
}

impl Tally {
    /// What to change if it has taken too long.
    pub(super) fn advice(&self) -> String {
        const MANY: u64 = 100_000;
        let Self { visited, selected } = *self;
        if visited > MANY && visited > 10 * selected {
            format!(
                "it has found {selected} keys among {visited}, because SCAN also visits the keys that stay behind. \
                 Raise --max-pause, or delete these keys"
            )
        } else {
            format!(
                "it has read {selected} keys. Choose fewer keys with --match or --skip, raise --max-pause, or use \
                 replication"
            )
        }
    }
}
