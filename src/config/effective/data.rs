//! The settings for memory, data types and scripts.

use crate::base::glob::split_patterns;
use crate::config::eviction::{EvictionPolicy, NO_EVICTION, POLICIES, POLICY};
use crate::config::settings::{ClientShare, Settings};
use crate::config::table::{I32, I64, SettingSpec, int, memory, one_of, row, text, yes_no};
use crate::config::value::{Kind, Value};

pub(super) const DATA: &[SettingSpec] = &[
    memory("maxmemory", "0", 0, u64::MAX).replicated().effect(|s, v| s.maxmemory_bytes = v.size()).about(
        "The memory limit; 0: no limit. Above it, keys are evicted by `maxmemory-policy`, or commands that need memory \
         fail with `OOM`. Clients can still take, renew and release locks; scripts with `#!lua` and functions need the \
         flag `allow-oom` for that. A script or transaction that has begun to write can exceed it, and so can a \
         compaction. Under the [memory limit of a container](../operating/sizing.md#memory), the server uses a safe \
         value if this one is missing or does not fit.",
    ),
    one_of(POLICY, NO_EVICTION, POLICIES)
        .replicated()
        .effect(|s, v| s.eviction_policy = EvictionPolicy(v.choice()))
        .about(
            "Whether the server [evicts cache entries](../operating/shared-server.md#a-shared-cache) above \
             `maxmemory`: plain strings, and the keys that match `cache-names`. All policies evict by idle time, and \
             `volatile-*` only keys with a TTL. At startup, a policy without `maxmemory` is ignored.",
        ),
    text("cache-names", "").replicated().effect(|s, v| s.cache_names = split_patterns(v.text())).about(
        "Case-sensitive key patterns, separated by spaces, that \
         [declare a cache](../operating/shared-server.md#declare-a-cache). A matching key can be evicted whatever its \
         type, also a queue, a counter or a semaphore. A lock from `SET NX` can then get two holders, unless it \
         matches `lock-names`. Only in holdfast.",
    ),
    yes_no("lock-memory-reserve", "yes").replicated().effect(|s, v| s.lock_memory_reserve = v.bool()).about(
        "New locks can use a [reserve](../operating/shared-server.md#the-reserve-for-locks) of a sixteenth of \
             `maxmemory` while other data fill the memory. With `no`, they get `OOM` like other writes. Only in \
             holdfast.",
    ),
    row("maxmemory-clients", "0", Kind::MemoryOrPercent)
        .replicated()
        .effect(|s, v| s.maxmemory_clients = client_share(v))
        .about(
            "The memory limit for all connections together; 0: no limit. Above it, the server first disconnects \
             clients that have not logged in, then those with large buffers, then those of the user who uses the most \
             memory. Holders of session locks are disconnected last.",
        ),
    memory("stream-node-max-bytes", "4096", 0, I64)
        .effect(|s, v| s.stream_node_max_bytes = v.size() as usize)
        .about("The size of a block of a stream; 0 for no limit. Trimming with `~` removes only whole blocks."),
    int("stream-node-max-entries", "100", 0, i64::MAX)
        .effect(|s, v| s.stream_node_max_entries = v.int() as usize)
        .about("The maximum number of entries in a block of a stream; 0 for no limit."),
    int("hash-max-listpack-entries", "512", 0, i64::MAX)
        .alias("hash-max-ziplist-entries")
        .replicated()
        .effect(|s, v| s.hash_max_listpack_entries = v.int() as u64)
        .about("The maximum number of fields in a small hash. Above it, `OBJECT ENCODING` reports `hashtable`."),
    memory("hash-max-listpack-value", "64", 0, I64)
        .alias("hash-max-ziplist-value")
        .replicated()
        .effect(|s, v| s.hash_max_listpack_value = v.size())
        .about("The longest field or value of a small hash."),
    int("set-max-intset-entries", "512", 0, i64::MAX)
        .replicated()
        .effect(|s, v| s.set_max_intset_entries = v.int() as u64)
        .about(
            "The maximum number of members in a small set of integers. Above it, `OBJECT ENCODING` reports \
             `hashtable`.",
        ),
    int("zset-max-listpack-entries", "128", 0, i64::MAX)
        .alias("zset-max-ziplist-entries")
        .replicated()
        .effect(|s, v| s.zset_max_listpack_entries = v.int() as u64)
        .about("The maximum number of members in a small sorted set. Above it, `OBJECT ENCODING` reports `skiplist`."),
    memory("zset-max-listpack-value", "64", 0, I64)
        .alias("zset-max-ziplist-value")
        .replicated()
        .effect(|s, v| s.zset_max_listpack_value = v.size())
        .about("The longest member of a small sorted set."),
    memory("hll-sparse-max-bytes", "3000", 0, I64).effect(|s, v| s.hll_sparse_max_bytes = v.size() as usize).about(
        "The longest HyperLogLog in the sparse encoding, which is smaller and slower. A value above 3000 acts as 3000.",
    ),
    int("list-max-listpack-size", "-2", i32::MIN as i64, I32)
        .alias("list-max-ziplist-size")
        .replicated()
        .effect(|s, v| s.list_max_listpack_size = v.int() as i32)
        .about("The size of a node of a list in Redis: a number of elements, or -1 to -5 for 4 to 64 KB."),
    yes_no("lazyfree-lazy-expire", "no")
        .replicated()
        .effect(|s, v| s.lazyfree_lazy_expire = v.bool())
        .about("Expired values are freed in the background."),
    yes_no("lazyfree-lazy-server-del", "no")
        .replicated()
        .effect(|s, v| s.lazyfree_lazy_server_del = v.bool())
        .about("Overwritten values are freed in the background."),
    yes_no("lazyfree-lazy-user-del", "no")
        .replicated()
        .effect(|s, v| s.lazyfree_lazy_user_del = v.bool())
        .about("`DEL` acts as `UNLINK`."),
    yes_no("lazyfree-lazy-user-flush", "no")
        .replicated()
        .effect(|s, v| s.lazyfree_lazy_user_flush = v.bool())
        .about("`FLUSHDB`, `FLUSHALL` and `SCRIPT FLUSH` without an option act as with `ASYNC`."),
];

pub(super) const SCRIPTS: &[SettingSpec] = &[
    int("busy-reply-threshold", "5000", 0, i64::MAX)
        .alias("lua-time-limit")
        .replicated()
        .effect(|s, v| s.busy_reply_threshold_ms = v.int() as u64)
        .about(
            "When a script runs for longer than this many milliseconds, other clients get `BUSY`, and `SCRIPT KILL` \
             can stop it; 0: never.",
        ),
    memory("lua-memory-limit", "536870912", 0, I64)
        .replicated()
        .effect(|s, v| s.lua_memory_limit_bytes = v.size())
        .about(
            "A script that needs more memory fails; 0: no limit. All functions share this memory, also what a library \
             keeps between calls. Cached scripts take at most half of it, then old ones give `NOSCRIPT`. A string \
             from `cjson`, `cmsgpack` or `struct` needs twice its length while it is encoded. Only in holdfast.",
        ),
    yes_no("lua-enable-deprecated-api", "no")
        .immutable()
        .hidden()
        .effect(|s, v| s.lua_enable_deprecated_api = v.bool())
        .about("Scripts have `getfenv`, `setfenv` and `newproxy`."),
    row("notify-keyspace-events", "", Kind::Events)
        .replicated()
        .effect(set_events)
        .about("The events to publish. `Ex` publishes a message when a key expires."),
    int("tracking-table-max-keys", "1000000", 0, i64::MAX)
        .replicated()
        .effect(|s, v| s.tracking_table_max_keys = v.int() as usize)
        .about(
            "The maximum number of keys that the server tracks for client-side caching. Above it, the server \
             invalidates keys; 0: no limit.",
        ),
];

fn client_share(value: &Value) -> ClientShare {
    match value {
        Value::Percent(percent) => ClientShare::Percent(*percent),
        other => ClientShare::Bytes(other.size()),
    }
}

fn set_events(settings: &mut Settings, value: &Value) {
    if let Value::Events(classes) = value {
        settings.notify_keyspace_events = *classes;
    }
}
