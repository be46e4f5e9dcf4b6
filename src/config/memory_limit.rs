//! Fits `maxmemory` to the memory limit of the process, so that a full server refuses writes instead of being killed.
//!
//! The setting keeps its value, because a cluster shares it, and each node can have another limit. So a policy
//! evicts nothing if only the limit has given the server a `maxmemory`.

use super::Config;
use super::implied::Given;
use crate::base::limits::{
    JOURNAL_BYTES_PER_DATA_BYTE, JOURNAL_FIXED_BYTES, LOCK_RESERVE_DIVISOR, MARGIN_DIVISOR, MEMORY_LEVEL_BYTES,
    MEMORY_LIMIT_RESERVE_BYTES, SCRIPT_MEMORY_BYTES_MAX, UNAPPLIED_BYTES_MAX, UNAPPLIED_BYTES_MIN,
};

const LIMIT: &str = "the memory limit of this container or service (cgroup)";

/// The highest `maxmemory` that leaves enough room for buffers, compaction and the binary itself.
fn safe_maxmemory(limit_bytes: u64) -> u64 {
    let quarter = limit_bytes / 4;
    (3 * quarter).saturating_sub(MEMORY_LIMIT_RESERVE_BYTES).max(quarter)
}

/// The part of `limit_bytes` that a journal in memory can take if the data fill the rest. It is less on a small volume.
fn journal_share(limit_bytes: u64, volume_bytes: u64) -> u64 {
    // Each byte of data needs 4/3 in the process, and further bytes in the files.
    let fixed_bytes = JOURNAL_FIXED_BYTES + MEMORY_LIMIT_RESERVE_BYTES * 4 / 3;
    let data_bytes = limit_bytes.saturating_sub(fixed_bytes) / (4 + 3 * JOURNAL_BYTES_PER_DATA_BYTE) * 3;
    let needed_bytes = JOURNAL_FIXED_BYTES + JOURNAL_BYTES_PER_DATA_BYTE * data_bytes;

    // Under a low limit, the process still keeps enough for a few locks.
    let process_bytes_min = (limit_bytes / 4).min(2 * MEMORY_LIMIT_RESERVE_BYTES);
    needed_bytes.min(volume_bytes).min(limit_bytes - process_bytes_min)
}

impl Config {
    /// The kernel kills this process if it uses more memory than this.
    pub(crate) fn set_memory_limit(&mut self, limit_bytes: Option<u64>) {
        self.memory_limit_bytes = limit_bytes;
    }

    /// The journal is on a volume of this size in memory, whose files count against the limit. Must be called after
    /// [`Config::set_memory_limit`].
    pub(crate) fn set_journal_in_memory(&mut self, volume_bytes: u64) {
        self.journal_memory_bytes = self.memory_limit_bytes.map_or(0, |limit| journal_share(limit, volume_bytes));
    }

    /// `maxmemory`, or a safe value if it is not given or the process could never use that much. 0 means no limit.
    #[inline]
    pub(crate) fn effective_maxmemory_bytes(&self) -> u64 {
        match self.memory_limit_bytes {
            Some(limit_bytes) if !self.given.contains(Given::MAXMEMORY) => {
                safe_maxmemory(limit_bytes - self.journal_memory_bytes)
            }
            Some(limit_bytes) if self.maxmemory_bytes >= limit_bytes => safe_maxmemory(limit_bytes),
            _ => self.maxmemory_bytes,
        }
    }

    /// The step between the levels of the quota. Workers can add data up to the third level above `maxmemory`, so the
    /// kernel must not kill the process before that.
    pub(crate) fn memory_level_bytes(&self) -> u64 {
        let journal_bytes = if self.given.contains(Given::MAXMEMORY) { 0 } else { self.journal_memory_bytes };
        let limit_bytes = self.memory_limit_bytes.unwrap_or(u64::MAX) - journal_bytes;
        let room_bytes = limit_bytes.saturating_sub(self.effective_maxmemory_bytes());
        (room_bytes / 3).clamp(1 << 20, MEMORY_LEVEL_BYTES)
    }

    /// The memory above `maxmemory` that only new locks may use. It ends well below the level `critical`, so it needs
    /// no more memory than the sizing rule provides.
    pub(crate) fn lock_reserve_bytes(&self) -> u64 {
        let bytes = (self.effective_maxmemory_bytes() / LOCK_RESERVE_DIVISOR).min(self.memory_level_bytes() / 2);
        if self.lock_memory_reserve { bytes } else { 0 }
    }

    /// See [`MARGIN_DIVISOR`].
    pub(crate) fn margin_bytes(&self) -> u64 {
        self.effective_maxmemory_bytes() / MARGIN_DIVISOR
    }

    /// By how much a worker may exceed `maxmemory` when it replaces a value. It leaves locks their reserve.
    pub(crate) fn worker_margin_bytes(&self) -> u64 {
        (2 * self.margin_bytes()).min(self.memory_level_bytes() / 4)
    }

    /// The memory without data that may exceed `maxmemory`: the room of the sizing rule, minus what the process itself
    /// needs. With the reserve for locks, it ends at the level `critical`.
    pub(crate) fn spare_bytes_max(&self) -> u64 {
        let bytes = self.effective_maxmemory_bytes() / 4 + MEMORY_LIMIT_RESERVE_BYTES / 2;
        bytes.min(self.memory_level_bytes() / 2)
    }

    /// The memory that one script or transaction may take from the level `critical` on.
    pub(crate) fn script_headroom_bytes(&self) -> u64 {
        self.memory_level_bytes() / (MEMORY_LEVEL_BYTES / SCRIPT_MEMORY_BYTES_MAX)
    }

    /// The changes that a follower keeps in memory until it can apply them. The memory limit counts too, because a
    /// node that loads its data does not know a `maxmemory` from CONFIG SET yet.
    pub(crate) fn backlog_bytes_max(&self) -> usize {
        let configured_bytes = if self.maxmemory_bytes == 0 { u64::MAX } else { self.maxmemory_bytes };
        let data_bytes = configured_bytes.min(self.memory_limit_bytes.map_or(u64::MAX, safe_maxmemory));
        (data_bytes / 32).clamp(UNAPPLIED_BYTES_MIN as u64, UNAPPLIED_BYTES_MAX as u64) as usize
    }

    /// What the log says if the server has chosen its `maxmemory` itself.
    pub(crate) fn memory_notice(&self) -> Option<String> {
        let limit_bytes = self.memory_limit_bytes.filter(|_| !self.given.contains(Given::MAXMEMORY))?;
        let (limit, safe) = (limit_bytes >> 20, self.effective_maxmemory_bytes() >> 20);
        Some(format!("`maxmemory` is not set, so this server uses {safe}mb, which fits into {LIMIT}, {limit}mb"))
    }

    /// A warning if the files of the journal count against the memory limit.
    pub(crate) fn journal_memory_warning(&self) -> Option<String> {
        let limit_bytes = self.memory_limit_bytes.filter(|_| self.journal_memory_bytes > 0)?;
        let (limit, safe) = (limit_bytes >> 20, safe_maxmemory(limit_bytes - self.journal_memory_bytes) >> 20);
        let in_memory = ", or for a test, turn the journal off with `--save \"\" --appendonly no`";
        Some(format!(
            "The journal is in memory (tmpfs), so it counts against {LIMIT}, {limit}mb. That leaves at most {safe}mb \
             for data. Put `dir` on a disk{}",
            if self.is_clustered() { "" } else { in_memory }
        ))
    }

    /// A warning if the given `maxmemory` does not fit the memory limit.
    pub(crate) fn memory_warning(&self) -> Option<String> {
        let limit_bytes = self.memory_limit_bytes.filter(|_| self.given.contains(Given::MAXMEMORY))?;
        let (limit, safe) = (limit_bytes >> 20, safe_maxmemory(limit_bytes) >> 20);
        let limit = format!("{LIMIT}, {limit}mb");
        let risk = format!("so the kernel can kill the server. Set `maxmemory {safe}mb`, or less");
        match self.maxmemory_bytes {
            0 => Some(format!("With `maxmemory 0`, clients can exceed {limit}, {risk}")),
            bytes if bytes >= limit_bytes => {
                Some(format!("`maxmemory` does not fit into {limit}, so this server uses {safe}mb instead"))
            }
            bytes if bytes > safe_maxmemory(limit_bytes) => Some(format!("`maxmemory` is close to {limit}, {risk}")),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Config;

    #[test]
    fn all_levels_of_the_quota_fit_into_the_limit() {
        for (maxmemory, limit_mb, step_mb) in
            [("64mb", None, 512), ("64mb", Some(256), 64), ("1gb", Some(1024), 96), ("1gb", Some(8192), 512)]
        {
            let mut config = Config::default();
            config.set_memory_limit(limit_mb.map(|mb: u64| mb << 20));
            config.set(&[(b"maxmemory", maxmemory.as_bytes())], false).expect("a size");
            assert_eq!(config.memory_level_bytes(), step_mb << 20, "{maxmemory} of {limit_mb:?}");
        }
    }

    #[test]
    fn journal_in_memory_lowers_only_the_automatic_maxmemory() {
        for (limit_mb, volume_mb, maxmemory_mb) in
            [(64, 9999, 4), (256, 9999, 16), (1024, 9999, 99), (4096, 9999, 518), (1024, 256, 544)]
        {
            let mut config = Config::default();
            config.set_memory_limit(Some(limit_mb << 20));
            config.set_journal_in_memory(volume_mb << 20);
            assert_eq!(config.effective_maxmemory_bytes() >> 20, maxmemory_mb, "{limit_mb} MB");
            assert!(config.journal_memory_warning().is_some_and(|text| text.contains(&format!(" {maxmemory_mb}mb "))));

            config.set(&[(b"maxmemory", b"60mb")], false).expect("a size");
            assert_eq!(config.effective_maxmemory_bytes(), 60 << 20);
        }
    }

    #[test]
    fn reserve_for_locks_ends_below_the_level_critical() {
        for (maxmemory, limit_mb, reserve_mb) in [
            ("1", None, 0),
            ("256mb", None, 16),
            ("64gb", None, 256),
            ("736mb", Some(1024), 46),
            ("1000mb", Some(1024), 4),
        ] {
            let mut config = Config::default();
            config.set_memory_limit(limit_mb.map(|mb: u64| mb << 20));
            config.set(&[(b"maxmemory", maxmemory.as_bytes())], false).expect("a size");
            assert_eq!(config.lock_reserve_bytes(), reserve_mb << 20, "{maxmemory} of {limit_mb:?}");
        }
    }

    #[test]
    fn backlog_of_a_follower_follows_maxmemory_and_the_limit() {
        for (maxmemory, limit_mb, backlog_mb) in
            [("0", None, 256), ("512mb", None, 16), ("1mb", None, 8), ("64gb", None, 256), ("0", Some(1024), 23)]
        {
            let mut config = Config::default();
            config.set_memory_limit(limit_mb.map(|mb: u64| mb << 20));
            config.set(&[(b"maxmemory", maxmemory.as_bytes())], false).expect("a size");
            assert_eq!(config.backlog_bytes_max(), backlog_mb << 20, "{maxmemory} of {limit_mb:?}");
        }
    }

    #[test]
    fn missing_maxmemory_follows_the_limit_until_the_cluster_stores_one() {
        let mut own = Config::default();
        assert_eq!((own.effective_maxmemory_bytes(), own.memory_notice()), (0, None));
        own.set_memory_limit(Some(1 << 30));
        let notice = own.memory_notice().expect("the server has chosen a value");
        assert!(notice.contains("uses 736mb") && notice.ends_with("1024mb"), "{notice}");
        assert_eq!(own.memory_warning(), None);

        let mut config = own.clone();
        for (stored, effective_mb) in [(None, 736), (Some("0"), 0), (None, 736), (Some("64mb"), 64), (None, 736)] {
            let stored = stored.map(|value: &str| (b"maxmemory"[..].into(), value.as_bytes().into()));
            config.adopt(&own, &stored.into_iter().collect());
            assert_eq!(config.effective_maxmemory_bytes(), effective_mb << 20);
        }
    }

    #[test]
    fn maxmemory_above_the_limit_is_lowered_and_a_risky_one_gets_a_warning() {
        for (maxmemory, limit_mb, effective_mb, warning) in [
            ("256Mi", None, 256, None),
            ("256MiB", Some(96), 40, Some("uses 40mb instead")),
            ("1Gi", Some(1024), 736, Some("uses 736mb instead")),
            ("1gb", Some(32), 8, Some("uses 8mb instead")),
            ("900mb", Some(1024), 900, Some("is close to")),
            ("736mb", Some(1024), 736, None),
            ("0", Some(1024), 0, Some("Set `maxmemory 736mb`")),
        ] {
            let mut config = Config::default();
            config.set_memory_limit(limit_mb.map(|mb: u64| mb << 20));
            config.set(&[(b"maxmemory", maxmemory.as_bytes())], false).expect("a size");
            assert_eq!(config.effective_maxmemory_bytes(), effective_mb << 20, "{maxmemory}");
            let found = config.memory_warning();
            assert_eq!(found.is_some(), warning.is_some(), "{maxmemory}");
            assert!(found.unwrap_or_default().contains(warning.unwrap_or_default()), "{maxmemory}");
        }
    }
}
