//! The options of a log.

/// When records are synced. With each policy, replies wait until the operating system has their records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum FsyncPolicy {
    /// Before any reply that depends on them.
    #[default]
    Always,
    /// Each second; a crash of the machine can lose the records since the last sync.
    EverySecond,
    /// When the operating system writes them.
    Never,
}

impl FsyncPolicy {
    pub(super) fn from_number(number: u8) -> Self {
        [Self::Always, Self::EverySecond, Self::Never][usize::from(number)]
    }
}

/// Options for opening a log.
#[derive(Debug, Clone)]
pub(crate) struct WalOptions {
    /// When records are synced.
    pub(crate) fsync: FsyncPolicy,
    /// Space that is reserved for records at once.
    pub(crate) segment_bytes: u64,
    /// Remove everything after the first damage, instead of refusing the log.
    pub(crate) repair: bool,
    /// The server has other data than the log: appended records count once a snapshot of these data is finished. Until
    /// then a restart uses the earlier contents of the log, and no reply waits for the appended records.
    pub(crate) other_data: bool,
    /// With `other_data`: files of the log were deleted or damaged. The server repairs the rest, and marks it as
    /// incomplete.
    pub(crate) replaces_deleted: bool,
}

impl Default for WalOptions {
    fn default() -> Self {
        Self {
            fsync: FsyncPolicy::Always,
            segment_bytes: 32 << 20,
            repair: false,
            other_data: false,
            replaces_deleted: false,
        }
    }
}
