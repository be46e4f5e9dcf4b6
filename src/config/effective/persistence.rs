//! The settings for dump.rdb and the journal.

use crate::config::inert::appenddirname;
use crate::config::settings::{Fsync, SavePoint, Settings};
use crate::config::table::{I32, I64, SettingSpec, checked, int, memory, one_of, row, yes_no};
use crate::config::value::{Kind, Value};

pub(super) const SAVING: &[SettingSpec] = &[
    row("save", "", Kind::Save).effect(set_save).about(
        "The save points for `dump.rdb`, as in Redis, whose default applies with `appendonly no`. **`save` \
         without `appendonly yes` turns the journal off**, so `save \"\"` alone keeps the data only in memory.",
    ),
    checked("dbfilename", "dump.rdb", dbfilename).protected().effect(|s, v| s.dbfilename = v.path()),
    yes_no("rdbcompression", "yes").effect(|s, v| s.rdbcompression = v.bool()),
    yes_no("rdbchecksum", "yes").immutable().effect(|s, v| s.rdbchecksum = v.bool()),
    int("rdb-key-save-delay", "0", -I32 - 1, I32).hidden().effect(|s, v| s.rdb_key_save_delay_us = v.int()),
    yes_no("stop-writes-on-bgsave-error", "yes").effect(|s, v| s.stop_writes_on_bgsave_error = v.bool()).about(
        "With save points, writes are refused after a failed background save. Renewals and releases still work.",
    ),
];

pub(super) const JOURNAL: &[SettingSpec] = &[
    yes_no("appendonly", "yes").effect(|s, v| s.appendonly = v.bool()).about(
        "Store each change in the [journal](../operating/install.md#durability), the equivalent of Redis's append-only \
         file (AOF). If `save` is given, the default is `no`. Always `yes` in a cluster. `CONFIG SET appendonly yes` \
         replaces any old journal, and replies when the new one has all data.",
    ),
    checked("appenddirname", "appendonlydir", appenddirname)
        .immutable()
        .effect(|s, v| s.appenddirname = v.path())
        .about("The directory of the journal, inside `dir`."),
    one_of("appendfsync", "always", &["everysec", "always", "no"]).effect(set_appendfsync).about(
        "With `everysec` or `no`, **a machine crash can lose locks**, because replies wait for fsync only after every \
         32 MB, after a compaction and during `WAITAOF`.",
    ),
    memory("auto-aof-rewrite-min-size", "67108864", 0, I64)
        .effect(|s, v| s.auto_aof_rewrite_min_bytes = v.size())
        .about("The minimum size of the journal for an automatic compaction."),
    int("auto-aof-rewrite-percentage", "100", 0, I32)
        .effect(|s, v| s.auto_aof_rewrite_percentage = v.int() as u64)
        .about(
            "The server compacts the journal when it has grown by this percentage; 0: never. On a small or full disk, \
             it compacts regardless of these three options.",
        ),
    int("auto-aof-rewrite-min-interval", "10", 0, I32)
        .effect(|s, v| s.auto_aof_rewrite_min_interval_s = v.int())
        .about("The minimum number of seconds between two automatic compactions."),
    yes_no("import-skip-unsupported", "no").effect(|s, v| s.import_skip_unsupported = v.bool()).about(
        "An import from Redis or Valkey skips and logs keys of a type that holdfast lacks, instead of stopping.",
    ),
];

fn set_save(settings: &mut Settings, value: &Value) {
    if let Value::Ints(numbers) = value {
        let points = numbers.as_chunks().0.iter();
        settings.save =
            points.map(|&[seconds, changes]| SavePoint { seconds, changes: changes.max(0) as u64 }).collect();
    }
}

fn dbfilename(name: &[u8]) -> Result<(), &'static str> {
    if name.contains(&b'/') { Err("dbfilename can't be a path, just a filename") } else { Ok(()) }
}

fn set_appendfsync(settings: &mut Settings, value: &Value) {
    settings.appendfsync = match value.choice() {
        "everysec" => Fsync::EverySecond,
        "no" => Fsync::Never,
        _ => Fsync::Always,
    };
}
