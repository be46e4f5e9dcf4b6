//! [`Claim`]: what one owner asks for, and its commands.

use crate::clock::Moment;
use crate::events::Listener;
use crate::pipeline::Command;
use redis::{Cmd, ToRedisArgs};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use std::{env, fs, process};

const NAME_BYTES_MAX: usize = 64;

/// Keys, and the mode in which they are wanted.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Target {
    pub(crate) keys: Vec<String>,
    /// Further arguments of `LOCK`; none for an exclusive lock.
    pub(crate) mode: Vec<String>,
}

impl Target {
    pub(crate) fn is_shared(&self) -> bool {
        !self.mode.is_empty()
    }

    pub(crate) fn excludes(&self, other: &Self) -> bool {
        !(self.is_shared() && other.is_shared()) && self.keys.iter().any(|key| other.keys.contains(key))
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Claim {
    pub(crate) target: Target,
    pub(crate) owner: String,
    /// The request comes from the work of an open hold, so `drain` lets it continue.
    pub(crate) is_nested: bool,
    pub(crate) ttl: Duration,
    pub(crate) began: Instant,
    /// Zero makes one attempt.
    pub(crate) wait: Duration,
    pub(crate) shortest_hold: Duration,
    pub(crate) longest_hold: Option<Duration>,
    pub(crate) listener: Option<Listener>,
}

/// A reply with tokens.
pub(crate) struct Grant {
    pub(crate) tokens: Vec<u64>,
    /// The lease began after this time.
    pub(crate) sent: Moment,
    pub(crate) granted: Moment,
}

impl Claim {
    /// A claim without limits, and without an owner yet.
    pub(crate) fn new(target: Target, ttl: Duration, listener: Option<Listener>) -> Self {
        let (owner, began) = (String::new(), Instant::now());
        Self {
            target,
            owner,
            is_nested: false,
            ttl,
            began,
            wait: Duration::MAX,
            shortest_hold: Duration::ZERO,
            longest_hold: None,
            listener,
        }
    }

    pub(crate) fn may_wait(&self) -> bool {
        !self.wait.is_zero()
    }

    pub(crate) fn lock(self: &Arc<Self>, how: impl ToRedisArgs + Send + Sync + 'static) -> Command {
        let claim = Arc::clone(self);
        Arc::new(move || {
            let mut command = claim.command("LOCK", "MLOCK");
            command.arg("PX").arg(claim.ttl.as_millis()).arg(&how).arg(&claim.target.mode);
            command
        })
    }

    pub(crate) fn renew(&self, lease: Duration, mark: Option<&str>) -> Cmd {
        let mut command = self.command("LOCK", "MLOCK");
        command.arg("PX").arg(lease.as_millis().max(1)).arg("XX").arg(&self.target.mode).arg(mark);
        command
    }

    pub(crate) fn unlock(self: &Arc<Self>) -> Command {
        let claim = Arc::clone(self);
        Arc::new(move || claim.command("UNLOCK", "MUNLOCK"))
    }

    /// The time until the lease of a request must be renewed. A grant that arrives later is requested again.
    pub(crate) fn until_renewal(&self, sent: Moment) -> Duration {
        (self.ttl / 3).saturating_sub(sent.elapsed())
    }

    /// A lease from now on, which does not outlast the longest hold.
    pub(crate) fn next_lease(&self, granted: Moment) -> Duration {
        self.longest_hold.map_or(self.ttl, |most| most.saturating_sub(granted.elapsed()).min(self.ttl))
    }

    fn command(&self, for_one_key: &str, for_several: &str) -> Cmd {
        // Enough for most requests.
        let mut command = Cmd::with_capacity(8, 256);
        match self.target.keys.as_slice() {
            [key] => command.arg(for_one_key).arg(key),
            keys => command.arg(for_several).arg(keys.len()).arg(keys),
        };
        command.arg(&self.owner);
        command
    }
}

/// `HOST:PID:RANDOM NAME`. Host, process id and name are only for people who read it.
pub(crate) fn new_owner(name: &str) -> String {
    static PROCESS: LazyLock<String> = LazyLock::new(|| {
        let from_environment = |_| env::var("HOSTNAME").or_else(|_| env::var("COMPUTERNAME"));
        let host = fs::read_to_string("/proc/sys/kernel/hostname").or_else(from_environment);
        format!("{}:{}:", host.as_deref().unwrap_or("host").trim(), process::id())
    });
    unique_name(&PROCESS, name)
}

/// `prefix`, followed by `RANDOM NAME`, or only by `RANDOM` for an empty name.
pub(crate) fn unique_name(prefix: &str, name: &str) -> String {
    // A generator in memory would give the same bytes in all copies of a snapshot.
    let mut random = [0; 12];
    getrandom::fill(&mut random).expect("the system has a source of randomness");
    let name = &name[..name.floor_char_boundary(NAME_BYTES_MAX)];

    let mut text = String::with_capacity(prefix.len() + 2 * random.len() + 1 + name.len());
    text += prefix;
    for byte in random {
        text.extend([byte >> 4, byte & 15].map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])));
    }
    if !name.is_empty() {
        text.extend([" ", name]);
    }
    text
}
