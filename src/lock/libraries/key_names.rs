//! The default key names of libraries for which the word `lock` gives the wrong answer.

/// Laravel's job middleware `WithoutOverlapping`, and its `ShouldBeUnique`. The prefix of the application comes first.
const LARAVEL_JOB_INFIXES: [&[u8]; 2] = [b"laravel-queue-overlap:", b"laravel_unique_job:"];
/// `withoutOverlapping` of Laravel's scheduler appends a SHA-1. `onOneServer` also appends the time, and never releases
/// its key.
const LARAVEL_SCHEDULE_INFIX: &[u8] = b"framework/schedule-";
const SHA1_DIGITS: usize = 40;

/// Collections beside a lock: the signal of python-redis-lock, and the queue of Redisson's fair lock.
const AUXILIARY_PREFIXES: [&[u8]; 3] = [b"lock-signal:", b"redisson_lock_queue:", b"redisson_lock_timeout:"];

/// Whether a library gives its locks this name, although it lacks `lock`.
pub(in crate::lock) fn is_library_lock(key: &[u8]) -> bool {
    let contains = |infix: &[u8]| key.windows(infix.len()).any(|part| part[0] == infix[0] && part == infix);
    LARAVEL_JOB_INFIXES.into_iter().any(contains)
        || key[..key.len().saturating_sub(SHA1_DIGITS)].ends_with(LARAVEL_SCHEDULE_INFIX)
}

/// Whether a library gives this name to a collection that is no lock.
pub(in crate::lock) fn is_auxiliary(key: &[u8]) -> bool {
    AUXILIARY_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}
