//! The settings `maxmemory-policy` and `cache-names`.
//!
//! Many config files name a policy but no `maxmemory`, so Redis never evicts with them. Such a policy is ignored: the
//! setting stays `noeviction`, also if CONFIG SET adds a limit later. Nobody has then chosen to lose keys.

use super::Config;
use super::error::SourceLine;

pub(super) const POLICY: &str = "maxmemory-policy";
pub(super) const NO_EVICTION: &str = "noeviction";
/// The policies of Redis 8.8, in the order of its error message.
pub(super) const POLICIES: &[&str] = &[
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
    "volatile-lrm",
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
    "allkeys-lrm",
    NO_EVICTION,
];

/// One of [`POLICIES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct EvictionPolicy(pub(super) &'static str);

impl EvictionPolicy {
    pub(crate) fn name(self) -> &'static str {
        self.0
    }

    #[inline]
    pub(crate) fn evicts(self) -> bool {
        self.0 != NO_EVICTION
    }

    /// Whether it evicts only keys with a TTL.
    #[inline]
    pub(crate) fn needs_deadline(self) -> bool {
        self.0.starts_with("volatile-")
    }
}

impl Config {
    /// What the log says about eviction, so that an operator can find out why keys are gone.
    pub(crate) fn eviction_notice(&self) -> Option<String> {
        let (policy, has_names) = (self.eviction_policy, !self.cache_names.is_empty());
        let name = policy.name();
        if !policy.evicts() || self.maxmemory_bytes == 0 {
            return has_names.then(|| "cache-names has no effect without maxmemory and a maxmemory-policy".to_owned());
        }

        let mut notice = format!("Eviction is on: maxmemory-policy {name} evicts the keys that have been idle longest");
        if !name.ends_with("-lru") {
            notice += ", as all policies do";
        }
        if has_names {
            notice += ". All keys that match cache-names can go, also queues, counters and semaphores. So can a lock \
                       from SET NX, which then gets a second holder, unless its key matches lock-names";
        }
        Some(notice)
    }

    /// Ignores the policy from `line` if there is no limit. Must be called after all settings of the start were read.
    pub(super) fn ignore_idle_policy(&mut self, line: Option<SourceLine>) {
        if self.eviction_policy.evicts() && self.maxmemory_bytes == 0 {
            self.replace(POLICY, NO_EVICTION.as_bytes());
            self.ignored_eviction = line;
        }
    }

    /// A warning if the policy in the settings was ignored.
    pub(crate) fn eviction_warning(&self) -> Option<String> {
        let why = "ignored, because `maxmemory` is not set. To evict keys, set both";
        Some(self.ignored_eviction.as_ref()?.refused(why).to_string())
    }
}
