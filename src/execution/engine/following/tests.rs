//! The following on a bare engine. The test plays the link.

use super::*;
use crate::config::Config;
use crate::database::exchange::{SourceBatch, StreamDecoder};
use crate::database::keyspace::StreamPosition;
use crate::protocol::reply::Sink;
use crate::protocol::resp::Encoder;
use crate::storage::journal::{Flaky, Memory, WriteClass};
use crate::testing::transcript::{BEGINNING, Stage, check, config_of, split};

/// The clock of the source is an hour behind.
const CLOCK_OFFSET_MS: i64 = -3_600_000;
const READONLY: &str = "-READONLY You can't write against a read only replica.";

fn start() -> StreamPosition {
    StreamPosition { id: "stream".to_owned(), offset: 100, db: Some(0) }
}

/// Sends REPLICAOF, and completes a full sync without keys.
fn follow(stage: &mut Stage) -> LinkId {
    stage.send("R", split("REPLICAOF source.invalid 6379"));
    let link = stage.engine.begin_link().expect("a link");
    for batch in [SourceBatch::reset(), SourceBatch::of(SourceProgress::At(start()))] {
        assert_eq!(stage.engine.store_from_source(&link, &batch), Stored::Done);
    }
    link
}

fn following() -> (Stage, LinkId) {
    let mut stage = Stage::with_journal(Config::default(), Box::new(Memory::keeping()));
    let link = follow(&mut stage);
    (stage, link)
}

fn following_with_flaky_journal() -> (Stage, LinkId, Flaky) {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    let link = follow(&mut stage);
    assert_eq!(stage.engine.committed_source_offset(), None);
    journal.commit_all();
    (stage, link, journal)
}

/// Passes these commands of the source as one batch.
fn feed(stage: &mut Stage, link: &LinkId, commands: &[&str]) -> Stored {
    let mut bytes = Vec::new();
    for argv in commands.iter().map(|command| split(command)) {
        Encoder::new(&mut bytes, false).request(&argv.iter().map(Vec::as_slice).collect::<Vec<_>>());
    }
    let known = stage.engine.dataset.state.source.as_ref().and_then(Source::position).cloned();
    let mut decoder = StreamDecoder::new(known.unwrap_or_else(start), stage.engine.unsupported_data());
    decoder.decode(&bytes, CLOCK_OFFSET_MS).expect("known commands");
    stage.engine.store_from_source(link, &decoder.take_batch().expect("a batch"))
}

/// The Unix time of the source, this long after the beginning.
fn source_time(after_ms: i64) -> i64 {
    BEGINNING.0 + CLOCK_OFFSET_MS + after_ms
}

#[test]
fn only_an_empty_server_follows() {
    check(
        r##"
        A: SET k v
        A= +OK
        A: REPLICAOF source.invalid 6379
        A~ -ERR This server has keys or functions of its own
        A: DEL k
        A= :1
        A: FUNCTION LOAD "#!lua name=own\nredis.register_function('f', function() end)"
        A= "own"
        A: SLAVEOF source.invalid 6379
        A~ -ERR This server has keys or functions of its own
        A: FUNCTION FLUSH
        A= +OK
        A: REPLICAOF source.invalid 0
        A= -ERR Invalid master port
        A: REPLICAOF "a\r\nb" 6379
        A= -ERR Invalid master host
        A: REPLICAOF source.invalid 6379 FORCE
        A= -ERR wrong number of arguments for 'replicaof' command
        B: BLPOP list 0
        A: SLAVEOF source.invalid 6379
        A= +OK
        B~ -UNBLOCKED
        A: REPLICAOF source.invalid 6379
        A= +OK Already connected to specified master
        A: ROLE
        A= ["slave", "source.invalid", :6379, "connect", :-1]
        "##,
    );
}

/// Sends the transaction by which Sentinel changes the master of a server, except for EXEC.
fn queue_as_sentinel(stage: &mut Stage, master: &str) {
    stage.play("S: MULTI\nS= +OK");
    for request in
        [&format!("SLAVEOF {master}"), "CONFIG REWRITE", "CLIENT KILL TYPE normal", "CLIENT KILL TYPE pubsub"]
    {
        stage.play(&format!("S: {request}\nS= +QUEUED"));
    }
}

#[test]
fn sentinel_changes_the_source_and_the_stream_continues() {
    let (mut stage, link) = following();
    stage.play("S: INFO replication\nS~ .*slave_priority:0.*replica_announced:0");
    queue_as_sentinel(&mut stage, "promoted.invalid 6380");
    stage.play("S: EXEC\nS~ [+OK, \nS: ROLE\nS= [\"slave\", \"promoted.invalid\", :6380, \"connect\", :100]");
    assert!(link.has_ended() && stage.engine.begin_link().is_some());
    stage.assert_replays();
}

#[test]
fn sentinel_changes_nothing_after_the_takeover() {
    const REFUSED: &str = "S: EXEC\nS~ -EXECABORT Transaction discarded because of: REPLICAOF is allowed inside";
    for master in ["source.invalid 6379", "NO ONE"] {
        let (mut stage, _link) = following();
        queue_as_sentinel(&mut stage, master);
        stage.play(&format!("A: REPLICAOF NO ONE\nA= +OK\n{REFUSED}"));
        queue_as_sentinel(&mut stage, master);
        stage.play(&format!("{REFUSED}\nA: LOCK l a PX 100\nA~ :\nS: ROLE\nS~ [\"master\""));
    }
}

#[test]
fn counted_scores_and_flushed_slots_are_followed() {
    let (mut stage, link) = following();
    let commands = [
        "ZADD a 5 x 6 y",
        "SADD s y z",
        "ZUNIONSTORE union 3 a s a WEIGHTS 2 3 0.5 AGGREGATE COUNT",
        "ZINTERSTORE both 2 a s aggregate count",
    ];
    assert_eq!(feed(&mut stage, &link, &commands), Stored::Done);
    stage.play(
        r#"
        A: ZRANGE union 0 -1 WITHSCORES
        A= ["x", "2.5", "z", "3", "y", "5.5"]
        A: ZRANGE both 0 -1 WITHSCORES
        A= ["y", "2"]
        A: ZUNION 2 a s AGGREGATE COUNT
        A= -ERR syntax error
        "#,
    );
    // The slot of `a` is 15495. A cluster of Valkey 9 has several databases.
    let commands = ["SET {a}b 1 PX 5", "SELECT 1", "MSET a 1 c 1"];
    assert_eq!(feed(&mut stage, &link, &commands), Stored::Done);
    stage.advance(10);
    assert_eq!(feed(&mut stage, &link, &["cluster flushslot 15495 ASYNC", "SET {a}later 1"]), Stored::Done);
    stage.play("A: DBSIZE\nA= :3\nA: SELECT 1\nA= +OK\nA: MGET a c {a}later\nA= [nil, \"1\", \"1\"]");
    stage.assert_replays();
}

#[test]
fn writes_are_refused_until_the_takeover() {
    let mut stage = Stage::new();
    stage.play("Q: MULTI\nQ= +OK\nQ: SET k v\nQ= +QUEUED");
    let link = follow(&mut stage);
    stage.play("Q: EXEC\nQ~ -EXECABORT Transaction discarded because of: READONLY");
    let script = r##"EVAL "#!lua\nreturn 1" 0"##;
    for request in ["SET k v", "LOCK l a PX 100", "UNLOCK l a", "BLPOP list 0", "FLUSHALL", "FUNCTION FLUSH", script] {
        stage.play(&format!("A: {request}\nA= {READONLY}"));
    }
    stage.play(&format!("A: EVAL \"return redis.call('set', 'k', 'v')\" 0\nA~ {READONLY}"));
    feed(&mut stage, &link, &["SET k theirs"]);
    stage.play("A: EVAL \"return redis.call('get', 'k')\" 0\nA= \"theirs\"");
    stage.play("A: REPLICAOF NO ONE\nA= +OK\nA: SET k ours\nA= +OK\nA: ROLE\nA~ [\"master\"");
    assert_eq!(feed(&mut stage, &link, &["DEL k"]), Stored::Ended);
    stage.play("A: GET k\nA= \"ours\"");
}

#[test]
fn lease_follows_the_clock_of_the_source_and_ends_only_after_the_takeover() {
    let (mut stage, link) = following();
    let take = |key| [format!("HSET {key} owner 1"), format!("PEXPIREAT {key} {}", source_time(1000))];
    feed(&mut stage, &link, &[take("renewed"), take("ended")].concat().iter().map(String::as_str).collect::<Vec<_>>());
    stage.play("A: PTTL renewed\nA= :1000\nadvance 5000");
    stage.play("A: WATCH renewed\nA= +OK\nA: EXISTS renewed\nA= :0\nA: SCAN 0\nA= [\"0\", []]\nA: DBSIZE\nA= :2");
    // The renewal was in time on the source, but arrives late.
    feed(&mut stage, &link, &[&format!("PEXPIREAT renewed {}", source_time(8000)), "SET old v PX 700"]);
    stage.assert_replays();
    stage.assert_reloads();
    stage.play("A: REPLICAOF NO ONE\nA= +OK");
    stage.clock.step_wall_us(60_000_000);
    stage.play("advance 1\nA: DBSIZE\nA= :2\nA: PTTL renewed\nA= :2999\nA: PTTL old\nA= :699");
    stage.play("B: LOCK renewed other PX 100\nB= nil\nadvance 3000\nB: LOCK renewed other PX 100\nB~ :");
    stage.assert_replays();
}

#[test]
fn fields_expire_only_after_the_takeover() {
    let (mut stage, link) = following();
    feed(&mut stage, &link, &[&format!("HSETEX h PXAT {} FIELDS 2 a 1 b 2", source_time(1000))]);
    stage.play("A: HPTTL h FIELDS 1 a\nA= [:1000]\nadvance 2000\nA: HLEN h\nA= :0");
    feed(&mut stage, &link, &[&format!("HPEXPIREAT h {} FIELDS 1 a", source_time(5000))]);
    stage.play("A: REPLICAOF NO ONE\nA= +OK\nadvance 1\nA: HPTTL h FIELDS 2 a b\nA= [:2999, :-2]");
    stage.assert_replays();
}

#[test]
fn clients_get_the_functions_messages_and_changes_of_the_source() {
    let (mut stage, link) = following();
    stage.play("S: SUBSCRIBE c\nS~ [\nW: WATCH k\nW= +OK");
    let library = "#!lua name=l\\nredis.register_function{function_name='f', callback=function() return 7 end, \
                   flags={'no-writes'}}";
    feed(&mut stage, &link, &[&format!("FUNCTION LOAD \"{library}\""), "MULTI", "SET k v", "PUBLISH c m", "EXEC"]);
    stage.play("A: FCALL f 0\nA= :7\nS= [\"message\", \"c\", \"m\"]\nW: MULTI\nW= +OK\nW: EXEC\nW= *nil");
    assert_eq!(stage.engine.store_from_source(&link, &SourceBatch::reset()), Stored::Done);
    stage.play("A: FCALL f 0\nA= -ERR Function not found\nA: DBSIZE\nA= :0");
    stage.assert_replays();
}

#[test]
fn full_sync_can_only_be_cancelled() {
    let (mut stage, link) = following();
    let mut keys = SourceBatch::of(SourceProgress::Loading);
    keys.changes.effects.push(0, &[b"SET", b"half", b"v"]);
    stage.engine.store_from_source(&link, &keys);
    stage.play("A: REPLICAOF NO ONE\nA~ -ERR The full sync is not complete");
    stage.play("A: INFO replication\nA~ .*master_sync_in_progress:1.*slave_repl_offset:-1.*source_state:loading");
    stage.assert_reloads();
    stage.play("A: REPLICAOF NO ONE FORCE\nA= +OK\nA: DBSIZE\nA= :0\nA: SET k v\nA= +OK");
    stage.assert_replays();
}

#[test]
fn effect_that_fails_stops_the_following_and_blocks_the_takeover() {
    let (mut stage, link) = following();
    assert_eq!(feed(&mut stage, &link, &["SET a 1", "SET b secret NEWOPTION", "SET c 1"]), Stored::Ended);
    assert!(link.has_ended() && stage.engine.begin_link().is_none());
    stage.play("A: INFO replication\nA~ .*source_state:stopped.*source_error:.*syntax error (key 'b')");
    stage.play("A: REPLICAOF NO ONE\nA~ -ERR This server lacks changes of the source: effect 'SET'");
    stage.assert_replays();
    stage.assert_reloads();
    stage.play("A: REPLICAOF NO ONE FORCE\nA= +OK\nA: KEYS *\nA= [\"a\"]");

    let (mut stage, link) = following();
    assert_eq!(feed(&mut stage, &link, &["SELECT 16", "SET a 1"]), Stored::Ended);
    stage.play("A: INFO replication\nA~ .*the setting `databases` must be at least 17");
    stage.play("A: REPLICAOF source.invalid 6379\nA= +OK");
    assert!(stage.engine.begin_link().is_some());
}

#[test]
fn offset_names_only_committed_changes_and_returns_with_the_data_after_a_loss() {
    let (mut stage, link, journal) = following_with_flaky_journal();
    let bytes = "*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n".len() as u64;
    (0..3).for_each(|_| assert_eq!(feed(&mut stage, &link, &["INCR n"]), Stored::Done));
    assert_eq!(stage.engine.committed_source_offset(), Some(100));
    journal.commit(2);
    assert_eq!(stage.engine.committed_source_offset(), Some(100 + 2 * bytes));
    journal.lose();
    assert_eq!(feed(&mut stage, &link, &["INCR n"]), Stored::Ended);
    assert!(stage.engine.recover_if_lost() && link.has_ended());
    let link = stage.engine.begin_link().expect("a new link");
    assert_eq!(stage.engine.source_of(&link).and_then(Source::position).map(|at| at.offset), Some(100 + 2 * bytes));
    stage.play(&format!("B: GET n\nB= \"2\"\nB: SET k v\nB= {READONLY}"));
}

#[test]
fn batch_waits_for_space_and_for_the_journal() {
    let (mut stage, link, journal) = following_with_flaky_journal();
    journal.refuse(&[WriteClass::Growth]);
    assert_eq!(feed(&mut stage, &link, &["PEXPIRE a 10", "DEL a"]), Stored::Done);
    assert_eq!(feed(&mut stage, &link, &["SET k v"]), Stored::Later);
    journal.commit_all();
    stage.play("A: REPLICAOF NO ONE\nA~ -ERR This server lacks changes of the source: MISCONF");
    journal.refuse(&[]);
    let large = format!("SET k {}", "x".repeat(1 << 20));
    let stored = (0..10).take_while(|_| feed(&mut stage, &link, &[&large]) == Stored::Done).count();
    assert!((2..10).contains(&stored), "{stored}");
    journal.commit_all();
    stage.engine.serve_disk_waits();
    assert_eq!(feed(&mut stage, &link, &["SET k v"]), Stored::Done);
}

#[test]
fn skipped_key_that_is_renamed_or_copied_deletes_the_target() {
    let mut stage = Stage::with_journal(config_of(&["--import-skip-unsupported", "yes"]), Box::new(Memory::keeping()));
    let link = follow(&mut stage);
    let commands = ["MSET a 1 b 2 c 3", "VADD tmp VALUES 1 1 e", "COPY tmp a REPLACE", "RENAME tmp b", "RENAME c d"];
    assert_eq!(feed(&mut stage, &link, &commands), Stored::Done);
    stage.play("A: KEYS *\nA= [\"d\"]");
    stage.assert_replays();
}

#[test]
fn hyperloglog_of_the_source_replays_to_the_same_bytes() {
    let mut stage = Stage::with_journal(config_of(&["--hll-sparse-max-bytes", "0"]), Box::new(Memory::keeping()));
    let link = follow(&mut stage);
    assert_eq!(feed(&mut stage, &link, &["PFADD h a b c"]), Stored::Done);
    stage.assert_replays();
}

#[test]
fn outdated_data_survive_a_restart_and_a_forced_takeover() {
    let (mut stage, link) = following();
    feed(&mut stage, &link, &["SET k v"]);
    assert_eq!(stage.engine.store_from_source(&link, &SourceBatch::of(SourceProgress::Outdated)), Stored::Done);
    stage.assert_replays();
    stage.assert_reloads();
    stage.play("A: REPLICAOF NO ONE\nA~ -ERR This server lacks changes of the source: it needs a new full sync");
    stage.play("A: REPLICAOF NO ONE FORCE\nA= +OK\nA: GET k\nA= \"v\"");
}

#[test]
fn stream_of_a_full_sync_serves_a_blocked_reader() {
    let mut source = Stage::new();
    source.play("A: XADD s 1-1 f v\nA= \"1-1\"");
    let keys = source.engine.dataset.db_handle(0);
    let stream = keys.peek_as::<crate::data_types::value::Stream>(b"s").ok().flatten().expect("a stream");
    let (base, listpack) =
        stream.entries().blocks().map(crate::data_types::rdb::stream::write_node).next().expect("a node");
    let mut batch = SourceBatch::of(SourceProgress::At(start()));
    batch.changes.effects.push(0, &[b"XLOAD", b"s", b"1-1", b"1", b"0-0"]);
    batch.changes.effects.push(0, &[b"XLOADNODES", b"s", &base.text(), &listpack]);

    let (mut stage, link) = following();
    stage.play("B: XREAD BLOCK 0 STREAMS s 0\nB! nothing");
    assert_eq!(stage.engine.store_from_source(&link, &batch), Stored::Done);
    stage.play(r#"B= [["s", [["1-1", ["f", "v"]]]]]"#);
}
