//! [`Claim`]: what one owner asks for, and its commands.

use crate::clock::Moment;
use redis::{Cmd, ToRedisArgs};
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;
use std::time::Duration;
use std::{env, fs, process};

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

#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) target: Target,
    pub(crate) owner: String,
    pub(crate) ttl: Duration,
}

/// A reply with tokens.
pub(crate) struct Grant {
    pub(crate) tokens: Vec<u64>,
    /// The lease began after this time.
    pub(crate) sent: Moment,
}

impl Claim {
    pub(crate) fn lock(&self, how: impl ToRedisArgs) -> Cmd {
        let mut command = self.command("LOCK", "MLOCK");
        command.arg("PX").arg(self.ttl.as_millis()).arg(how).arg(&self.target.mode);
        command
    }

    pub(crate) fn unlock(&self) -> Cmd {
        self.command("UNLOCK", "MUNLOCK")
    }

    /// The time until the lease of a request must be renewed. A grant that arrives later is requested again.
    pub(crate) fn until_renewal(&self, sent: Moment) -> Duration {
        (self.ttl / 3).saturating_sub(sent.elapsed())
    }

    /// The last tenth of a lease is for stopping the work, and for clock drift.
    pub(crate) fn until_loss(&self, sent: Moment) -> Duration {
        (self.ttl / 10 * 9).saturating_sub(sent.elapsed())
    }

    fn command(&self, for_one_key: &str, for_several: &str) -> Cmd {
        let mut command = Cmd::new();
        match self.target.keys.as_slice() {
            [key] => command.arg(for_one_key).arg(key),
            keys => command.arg(for_several).arg(keys.len()).arg(keys),
        };
        command.arg(&self.owner);
        command
    }
}

/// `HOST:PID:RANDOM`. Host and process id are only for people who read it.
pub(crate) fn new_owner() -> String {
    static HOST: LazyLock<String> = LazyLock::new(|| {
        let from_environment = |_| env::var("HOSTNAME").or_else(|_| env::var("COMPUTERNAME"));
        fs::read_to_string("/proc/sys/kernel/hostname").or_else(from_environment).unwrap_or_else(|_| "host".into())
    });
    format!("{}:{}:{}{}", HOST.trim(), process::id(), random_word(), random_word())
}

/// 64 random bits.
pub(crate) fn random_word() -> String {
    format!("{:016x}", RandomState::new().hash_one(process::id()))
}
