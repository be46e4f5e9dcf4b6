//! The settings for memory, data types and scripts.

use crate::base::glob::split_patterns;
use crate::config::eviction::{EvictionPolicy, NO_EVICTION, POLICIES, POLICY};
use crate::config::settings::{ClientShare, Settings};
use crate::config::table::{I32, I64, SettingSpec, int, memory, one_of, row, yes_no};
use crate::config::value::{Kind, Value};

pub(super) const DATA: &[SettingSpec] = &[
    memory("maxmemory", "0", 0, u64::MAX).replicated().effect(|s, v| s.maxmemory_bytes = v.size()).about(
        "The [memory limit](../operating/sizing.md#memory) for data; 0: none. If it is not set, it follows the limit \
         of a container.",
    ),
    one_of(POLICY, NO_EVICTION, POLICIES)
        .replicated()
        .effect(|s, v| s.eviction_policy = EvictionPolicy(v.choice()))
        .about(
            "Whether the server [evicts cache entries](../operating/sizing.md#a-shared-cache) above `maxmemory`. All \
             policies evict by idle time, and `volatile-*` only keys with a TTL.",
        ),
    row("cache-names", "", Kind::Patterns).replicated().effect(|s, v| s.cache_names = split_patterns(v.text())).about(
        "Case-sensitive key patterns that [declare a cache](../operating/sizing.md#declare-a-cache). A matching key \
         can be evicted whatever it is.",
    ),
    yes_no("lock-memory-reserve", "yes").replicated().effect(|s, v| s.lock_memory_reserve = v.bool()).about(
        "New locks can use a [reserve](../operating/sizing.md#the-reserve-for-locks) while other data fill the \
         memory.",
    ),
    row("maxmemory-clients", "0", Kind::MemoryOrPercent)
        .replicated()
        .effect(|s, v| s.maxmemory_clients = client_share(v))
        .about(
            "The memory limit for all connections together; 0: none. Above it, the server disconnects clients: first \
             those that have not logged in, and holders of session locks last.",
        ),
    memory("stream-node-max-bytes", "4096", 0, I64).effect(|s, v| s.stream_node_max_bytes = v.size() as usize),
    int("stream-node-max-entries", "100", 0, i64::MAX).effect(|s, v| s.stream_node_max_entries = v.int() as usize),
    int("hash-max-listpack-entries", "512", 0, i64::MAX)
        .alias("hash-max-ziplist-entries")
        .replicated()
        .effect(|s, v| s.hash_max_listpack_entries = v.int() as u64),
    memory("hash-max-listpack-value", "64", 0, I64)
        .alias("hash-max-ziplist-value")
        .replicated()
        .effect(|s, v| s.hash_max_listpack_value = v.size()),
    int("set-max-intset-entries", "512", 0, i64::MAX)
        .replicated()
        .effect(|s, v| s.set_max_intset_entries = v.int() as u64),
    int("zset-max-listpack-entries", "128", 0, i64::MAX)
        .alias("zset-max-ziplist-entries")
        .replicated()
        .effect(|s, v| s.zset_max_listpack_entries = v.int() as u64),
    memory("zset-max-listpack-value", "64", 0, I64)
        .alias("zset-max-ziplist-value")
        .replicated()
        .effect(|s, v| s.zset_max_listpack_value = v.size()),
    memory("hll-sparse-max-bytes", "3000", 0, I64)
        .effect(|s, v| s.hll_sparse_max_bytes = v.size() as usize)
        .about("As in Redis, but a value above 3000 acts as 3000."),
    int("list-max-listpack-size", "-2", i32::MIN as i64, I32)
        .alias("list-max-ziplist-size")
        .replicated()
        .effect(|s, v| s.list_max_listpack_size = v.int() as i32),
    yes_no("lazyfree-lazy-expire", "no").replicated().effect(|s, v| s.lazyfree_lazy_expire = v.bool()),
    yes_no("lazyfree-lazy-server-del", "no").replicated().effect(|s, v| s.lazyfree_lazy_server_del = v.bool()),
    yes_no("lazyfree-lazy-user-del", "no").replicated().effect(|s, v| s.lazyfree_lazy_user_del = v.bool()),
    yes_no("lazyfree-lazy-user-flush", "no").replicated().effect(|s, v| s.lazyfree_lazy_user_flush = v.bool()),
];

pub(super) const SCRIPTS: &[SettingSpec] = &[
    int("busy-reply-threshold", "5000", 0, i64::MAX)
        .alias("lua-time-limit")
        .replicated()
        .effect(|s, v| s.busy_reply_threshold_ms = v.int() as u64)
        .about("When a script runs for longer than this many milliseconds, other clients get `BUSY`; 0: never."),
    memory("lua-memory-limit", "536870912", 0, I64)
        .replicated()
        .effect(|s, v| s.lua_memory_limit_bytes = v.size())
        .about(
            "The memory of all scripts and functions; 0: no limit. A script that needs more fails. Cached scripts \
             take at most half of it.",
        ),
    yes_no("lua-enable-deprecated-api", "no")
        .immutable()
        .hidden()
        .effect(|s, v| s.lua_enable_deprecated_api = v.bool())
        .about("Scripts have `getfenv`, `setfenv` and `newproxy`."),
    row("notify-keyspace-events", "", Kind::Events).replicated().effect(set_events),
    int("tracking-table-max-keys", "1000000", 0, i64::MAX)
        .replicated()
        .effect(|s, v| s.tracking_table_max_keys = v.int() as usize),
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
