//! Requests with the commands of Redisson's reentrant locks, in its order. Each returns the new count of its field, or
//! nil if the thread has no such hold.

const THREAD: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";

/// What a thread does with a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LockCall {
    Lock,
    Unlock,
    Renew,
    Write,
    Unwrite,
    /// The writer takes the read lock too. The release of that sets no TTL.
    Read,
    Unread,
}

impl LockCall {
    pub(crate) fn request(self, key: &str, lease_ms: i64) -> String {
        let body = match self {
            Self::Lock | Self::Read => "local n = add(1) lease(ms) return n",
            Self::Write => {
                "redis.call('hsetnx', k, 'mode', 'write') local n = add(1) \
                 lease(math.max(redis.call('pttl', k), 0) + ms) return n"
            }
            Self::Unlock | Self::Unwrite => {
                "if not has then return end local n = add(-1) \
                 if n > 0 then lease(ms) else redis.call('del', k) end return n"
            }
            Self::Unread => {
                "if not has then return end local n = add(-1) if n == 0 then redis.call('hdel', k, f) end return n"
            }
            Self::Renew => "if has then lease(ms) return tonumber(has) end",
        };
        let helpers = "local k, ms, f = KEYS[1], ARGV[1], ARGV[2] local has = redis.call('hget', k, f) \
                       local function add(n) return redis.call('hincrby', k, f, n) end \
                       local function lease(ms) redis.call('pexpire', k, ms) end";
        let suffix = if matches!(self, Self::Write | Self::Unwrite) { ":write" } else { "" };
        format!("EVAL \"{helpers} {body}\" 1 {key} {lease_ms} {THREAD}{suffix}")
    }
}
