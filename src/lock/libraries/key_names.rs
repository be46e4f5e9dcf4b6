//! The default key names of libraries for which the word `lock` gives the wrong answer.

/// Laravel's job middleware `WithoutOverlapping`, and its `ShouldBeUnique`. The prefix of the application comes first.
const LARAVEL_JOB_INFIXES: [&[u8]; 2] = [b"laravel-queue-overlap:", b"laravel_unique_job:"];
/// `withoutOverlapping` of Laravel's scheduler appends a SHA-1. `onOneServer` also appends the time, and never releases
/// its key.
const LARAVEL_SCHEDULE_INFIX: &[u8] = b"framework/schedule-";
const SHA1_DIGITS: usize = 40;

/// The job worker of ABP, and the write lock of DistributedLock.
const SUFFIXES: [&[u8]; 2] = [b"AbpBackgroundJobWorker", b".writer"];
/// sidekiq-unique-jobs has a digest between these.
const UNIQUE_JOB_PARTS: [&[u8]; 2] = [b"uniquejobs:", b":LOCKED"];
/// `DisableConcurrentExecution` of Hangfire appends `Class.Method`. Its data have a colon in the rest, or no dot.
const HANGFIRE_PREFIX: &[u8] = b"{hangfire}:";

/// The waiters of python-redis-lock for `lock:NAME` block on the list `lock-signal:NAME`.
const SIGNAL_PREFIX: &[u8] = b"lock-signal:";
/// Collections beside a lock: that signal, the same of walrus, and the queue of Redisson's fair lock.
const AUXILIARY_PREFIXES: [&[u8]; 5] =
    [SIGNAL_PREFIX, b"lock.event:", b"redisson_lock_queue:", b"redisson_lock_timeout:", b"redisson_lock_alive:"];

/// Whether a library gives its locks this name, although it lacks the word `lock`.
pub(in crate::lock) fn is_library_lock(key: &[u8]) -> bool {
    let contains = |infix: &[u8]| key.windows(infix.len()).any(|part| part[0] == infix[0] && part == infix);
    LARAVEL_JOB_INFIXES.into_iter().any(contains)
        || key[..key.len().saturating_sub(SHA1_DIGITS)].ends_with(LARAVEL_SCHEDULE_INFIX)
        || SUFFIXES.iter().any(|suffix| key.ends_with(suffix))
        || key.starts_with(UNIQUE_JOB_PARTS[0]) && key.ends_with(UNIQUE_JOB_PARTS[1])
        || key.strip_prefix(HANGFIRE_PREFIX).is_some_and(|rest| rest.contains(&b'.') && !rest.contains(&b':'))
}

/// Whether a library gives this name to a collection that is no lock.
pub(in crate::lock) fn is_auxiliary(key: &[u8]) -> bool {
    AUXILIARY_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// The list on which clients may be blocked until the lock `key` is free.
pub(crate) fn signal_of(key: &[u8]) -> Option<Vec<u8>> {
    Some([SIGNAL_PREFIX, key.strip_prefix(b"lock:")?].concat())
}

#[cfg(test)]
mod tests {
    use crate::lock::{LockNames, NameRule};

    #[test]
    fn fixed_names_of_libraries_are_locks_but_their_data_are_not() {
        let is_lock = |key: &str| LockNames::new(b"*lock*").may_be_lock(key.as_bytes(), NameRule::Word);
        for key in [
            "AbpBackgroundJobWorker",
            "shop:AbpBackgroundJobWorker",
            "orders:43.writer",
            "uniquejobs:48fbec98550b8af9d5b3543509c4a054:LOCKED",
            "{hangfire}:Reports.Send",
        ] {
            assert!(is_lock(key), "{key}");
        }
        for key in [
            "uniquejobs:48fbec98550b8af9d5b3543509c4a054:QUEUED",
            "account:7:LOCKED",
            "{hangfire}:job:5f1c",
            "{hangfire}:recurring-job:Reports.Send",
            "{hangfire}:schedule",
        ] {
            assert!(!is_lock(key), "{key}");
        }
    }
}
