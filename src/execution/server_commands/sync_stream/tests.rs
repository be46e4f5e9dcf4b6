//! Checks the image and the requests that SYNC sends.

use crate::data_types::rdb::{Item, read_image};
use crate::data_types::value::{EncodingLimits, StringValue, Value};
use crate::execution::engine::{Environment, SnapshotKind};
use crate::testing::transcript::{Scratch, Stage, split};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

/// The stream since the last call, one request per line.
fn next_requests(stage: &mut Stage) -> String {
    let bytes = stage.take_bytes("F");
    let mut words = bytes.split(|byte| *byte == b'\n').map(|line| String::from_utf8_lossy(line).trim_end().to_owned());
    let mut text = String::new();
    while let Some(header) = words.next().filter(|header| !header.is_empty()) {
        let count = header.trim_start_matches('*').parse().expect("a request");
        let request: Vec<String> = (0..count).filter_map(|_| words.nth(1)).collect();
        text.push_str(&request.join(" "));
        text.push('\n');
    }
    text
}

fn start_sync(stage: &mut Stage) -> Vec<u8> {
    stage.send("F", split("SYNC"));
    next_bytes(stage)
}

/// Waits for the thread that writes the image. The clock of the stage stands still.
fn next_bytes(stage: &mut Stage) -> Vec<u8> {
    loop {
        stage.advance(0);
        let bytes = stage.take_bytes("F");
        if !bytes.is_empty() {
            return bytes;
        }
    }
}

/// The items of the image at the beginning of a stream.
fn image(bytes: &[u8]) -> Vec<Item> {
    let head = 1 + bytes.iter().position(|byte| *byte == b'\n').expect("a line");
    let image = &bytes[head..];
    assert_eq!(bytes[..head], *format!("${}\r\n", image.len()).as_bytes());
    let mut items = Vec::new();
    read_image(image, &EncodingLimits::default(), |item| items.push(item)).expect("an image");
    items
}

#[test]
fn sync_sends_all_data_first() {
    let mut stage = Stage::new();
    assert_eq!(image(&start_sync(&mut stage)), []);
    stage.play(
        r#"
        F.close
        A: SELECT 2
        A= +OK
        A: SET k v PX 5
        A= +OK
        "#,
    );
    let key = Item::Key {
        db: 2,
        name: b"k".to_vec(),
        value: Value::String(StringValue::new(b"v")),
        expires_ms: Some(1_700_000_000_005),
        idle_s: None,
    };
    let origin = Item::Note { name: b"holdfast-origin".to_vec(), value: b"CACHE".to_vec() };
    assert_eq!(image(&start_sync(&mut stage)), [origin, key]);
}

#[test]
fn idle_stream_gets_a_ping_every_ten_seconds() {
    let mut stage = Stage::new();
    start_sync(&mut stage);
    for (ms, expected) in [(9999, ""), (1, "PING\n"), (9999, ""), (1, "PING\n")] {
        stage.advance(ms);
        assert_eq!(next_requests(&mut stage), expected);
    }
}

/// Encoding all keys at once would stop all clients, for seconds if there are millions.
#[test]
fn commands_run_while_the_image_is_written() {
    let mut stage = Stage::with_options(&["--enable-debug-command", "yes"]);
    stage.play("A: DEBUG POPULATE 20000\nA= +OK\nF: SYNC\nG: SYNC");
    stage.engine.run_timers(0);
    assert_eq!(stage.engine.persistence().running_snapshot(), Some(SnapshotKind::SyncStream));
    assert!(stage.take_bytes("F").is_empty());
    stage.play("A: SET key:5 new\nA= +OK\nA: SELECT 1\nA= +OK\nA: SET other new\nA= +OK");
    let sent = next_bytes(&mut stage);
    assert_eq!(sent, stage.take_bytes("G"), "both get the same image");
    let head = 1 + sent.iter().position(|byte| *byte == b'\n').expect("a line");
    let length: usize = String::from_utf8_lossy(&sent[1..head]).trim_end().parse().expect("a length");
    let (image, changes) = sent[head..].split_at(length);
    let (mut keys, mut is_old) = (0, false);
    let take = |item| {
        if let Item::Key { name, value, .. } = item {
            keys += 1;
            is_old |= name == b"key:5" && value == Value::String(StringValue::new(b"value:5"));
        }
    };
    read_image(image, &EncodingLimits::default(), take).expect("an image");
    assert_eq!((keys, is_old), (20_000, true));
    let changes = String::from_utf8_lossy(changes);
    assert_eq!(changes.matches("SELECT").count(), 2, "{changes}");
    assert!(changes.contains("key:5") && changes.ends_with("$5\r\nother\r\n$3\r\nnew\r\n"), "{changes}");
}

#[test]
fn effects_are_sent_as_redis_propagates_them() {
    let mut stage = Stage::with_options(&["--enable-debug-command", "yes"]);
    stage.play("A: SELECT 9\nA= +OK");
    start_sync(&mut stage);
    stage.play(
        r#"
        A: SET k v NX EX 1
        A= +OK
        A: SET block v
        A= +OK
        A: GET k
        A= "v"
        A: FLUSHDB
        A= +OK
        A: FLUSHDB ASYNC
        A= +OK
        A: MULTI
        A= +OK
        A: INCR n
        A= +QUEUED
        A: SELECT 3
        A= +QUEUED
        A: SADD s m
        A= +QUEUED
        A: SREM s x
        A= +QUEUED
        A: EXEC
        A= [:1, +OK, :1, :0]
        A: EVAL "redis.call('SPOP','s') redis.call('SET','t',1)" 0
        A= nil
        A: MULTI
        A= +OK
        A: EXPIREAT t 1700000002
        A= +QUEUED
        A: EXEC
        A= [:1]
        "#,
    );
    assert_eq!(
        next_requests(&mut stage),
        "SELECT 9\nSET k v PXAT 1700000001000\nSET block v\nFLUSHDB\nFLUSHDB ASYNC\nMULTI\nINCR n\nSELECT 3\n\
         SADD s m\nEXEC\nMULTI\nSREM s m\nSET t 1\nEXEC\nPEXPIREAT t 1700000002000\n"
    );
    stage.play(
        r#"
        A: DEBUG SET-ACTIVE-EXPIRE 0
        A= +OK
        A: SET u 1 PX 1
        A= +OK
        advance 2001
        A: EXISTS t u
        A= :0
        "#,
    );
    let lines = next_requests(&mut stage);
    assert!(["t", "u"].iter().all(|key| lines.contains(&format!("DEL {key}\n"))), "{lines}");
    assert!(!lines.contains("MULTI"), "{lines}");
    stage.play(
        r#"
        A: ROLE
        A~ ["master", :.*, [["127.0.0.1", "0", ".*"]]]
        A: INFO replication
        A~ .*connected_slaves:1\r\nslave0:ip=127.0.0.1,port=0,state=online,offset=.*
        F: GET k
        F= -ERR Replica can't interact with the keyspace
        F: SYNC
        F! nothing
        A: CLIENT LIST TYPE replica
        A~ "id=.* flags=S .*
        A: CLIENT KILL TYPE slave
        A= :1
        F.close
        A: SET k v
        A= +OK
        "#,
    );
    assert!(!stage.engine.is_recording());
}

#[test]
fn set_is_sent_without_its_comparison() {
    let mut stage = Stage::new();
    start_sync(&mut stage);
    for request in ["SET k a IFDNE 0000000000000000", "SET k b IFEQ a KEEPTTL", "SET k c ifne a"] {
        assert_eq!(stage.ask(request), "+OK");
    }
    assert_eq!(next_requests(&mut stage), "SELECT 0\nSET k a\nSET k b KEEPTTL\nSET k c\n");
}

#[test]
fn replconf_chooses_the_parts_of_the_image() {
    let mut stage = Stage::new();
    stage.play(
        r##"
        A: FUNCTION LOAD "#!lua name=lib\nredis.register_function('f', function() return 7 end)"
        A= "lib"
        A: SET key value
        A= +OK
        F: REPLCONF capa
        F= -ERR syntax error
        F: REPLCONF foo bar
        F= -ERR Unrecognized REPLCONF option: foo
        F: REPLCONF rdb-only x
        F= -ERR value is not an integer or out of range
        F: REPLCONF rdb-filter-only foo
        F= -ERR Unsupported rdb-filter-only option: foo
        F: REPLCONF ack 1
        F! nothing
        F: REPLCONF capa eof rdb-only 1 rdb-filter-only functions
        F= +OK
        F: SYNC
        A: SET key other
        A= +OK
        "##,
    );
    let sent = next_bytes(&mut stage);
    let has = |word: &[u8]| sent.windows(word.len()).any(|part| part == word);
    assert!(has(b"register_function") && !has(b"key") && !has(b"other"), "{}", sent.escape_ascii());
}

#[test]
fn messages_are_sent_in_order_with_effects() {
    let mut stage = Stage::new();
    stage.play("A: PUBLISH c before\nA= :0");
    start_sync(&mut stage);
    stage.play(
        r#"
        A: PUBLISH c m
        A= :0
        A: SELECT 3
        A= +OK
        A: MULTI
        A= +OK
        A: SET k 1
        A= +QUEUED
        A: PUBLISH c m
        A= +QUEUED
        A: SPUBLISH s m
        A= +QUEUED
        A: SET j 1
        A= +QUEUED
        A: EXEC
        A= [+OK, :0, :0, +OK]
        A: EVAL "redis.call('publish', 'c', 'x') redis.call('set', 'k', 1) return redis.call('publish', 'c', 'y')" 0
        A= :0
        A: SET z 1
        A= +OK
        "#,
    );
    assert_eq!(
        next_requests(&mut stage),
        "SELECT 0\nPUBLISH c m\nSELECT 3\nMULTI\nSET k 1\nPUBLISH c m\nSPUBLISH s m\nSET j 1\nEXEC\n\
         MULTI\npublish c x\nset k 1\npublish c y\nEXEC\nSET z 1\n"
    );
}

#[test]
fn scan_deletes_expired_keys_except_during_a_pause() {
    let mut stage = Stage::with_options(&["--enable-debug-command", "yes"]);
    stage.play("A: DEBUG SET-ACTIVE-EXPIRE 0\nA= +OK\nA: MSET foo1 1 foo2 1 bar 1\nA= +OK");
    stage.play("A: PEXPIRE foo1 1\nA= :1\nA: PEXPIRE foo2 1\nA= :1\nadvance 5");
    start_sync(&mut stage);
    stage.play("A: CLIENT PAUSE 1000 WRITE\nA= +OK\nA: SCAN 0\nA= [\"0\", [\"bar\"]]\nA: DBSIZE\nA= :3");
    stage.play("A: CLIENT UNPAUSE\nA= +OK\nA: SCAN 0\nA= [\"0\", [\"bar\"]]\nA: DBSIZE\nA= :1");
    let mut lines: Vec<String> = next_requests(&mut stage).lines().map(ToOwned::to_owned).collect();
    lines[1..].sort();
    assert_eq!(lines, ["SELECT 0", "DEL foo1", "DEL foo2"]);
}

#[test]
fn script_that_publishes_too_much_closes_the_stream() {
    let mut stage = Stage::new();
    start_sync(&mut stage);
    for (count, closed) in [(9, 0), (9, 0), (20, 1)] {
        let script = format!("for i = 1, {count} do redis.call('PUBLISH', 'c', ('x'):rep(100000)) end");
        stage.play(&format!("A: EVAL \"{script}\" 0\nA= nil"));
        assert_eq!(stage.engine.clients().closed().for_output, closed);
        assert_eq!(stage.take_bytes("F").is_empty(), closed == 1);
    }
}

#[test]
fn script_that_writes_too_much_closes_the_stream() {
    let mut stage = Stage::new();
    start_sync(&mut stage);
    stage.play("A: EVAL \"for i = 1, 20 do redis.call('SET', 'k', ('x'):rep(100000)) end\" 0\nA= nil");
    assert_eq!(stage.engine.clients().closed().for_output, 1);
}

#[test]
fn copies_of_an_image_are_limited() {
    let mut stage = Stage::new();
    stage.play("A: EVAL \"for i = 1, 15000 do redis.call('RPUSH', 'l', redis.sha1hex(i)) end\" 0\nA= nil");
    ["F", "G", "H"].into_iter().for_each(|client| stage.send(client, split("SYNC")));
    next_bytes(&mut stage);
    assert_eq!(stage.engine.clients().closed().for_output, 1);
}

#[test]
fn copies_of_changes_are_limited() {
    let mut stage = Stage::new();
    ["F", "G", "H", "I"].into_iter().for_each(|client| stage.send(client, split("SYNC")));
    next_bytes(&mut stage);
    let unread = vec![0; 600_000];
    stage.engine.open_sessions().iter().for_each(|session| session.outbox.lock().push(&unread, None));
    stage.play("A: SET k v\nA= +OK");
    assert_eq!(stage.engine.clients().closed().for_output, 2);
}

#[test]
fn changes_that_wait_for_an_image_are_limited() {
    let mut stage = Stage::new();
    let (_unfinished, image) = std::sync::mpsc::channel();
    stage.play("F: PING\nF= +PONG");
    let (sessions, options) = (stage.engine.open_sessions(), Default::default());
    let content = super::Content { options, has_users: false };
    let started = super::StartedImage { sessions, content, image, changes: Vec::new() };
    stage.engine.observer::<super::SyncStreams>().started = Some(started);
    stage.engine.start_recording();
    (0..2).for_each(|_| stage.play(&format!("A: SET k {}\nA= +OK", "x".repeat(600_000))));
    assert_eq!(stage.engine.clients().closed().for_output, 1);
}

/// The snapshot stays unfinished, because no thread takes its keys.
fn stage_with_endless_image() -> Stage {
    #[derive(Default)]
    struct HungThreads(parking_lot::Mutex<Vec<Box<dyn FnOnce() + Send>>>);
    impl Environment for HungThreads {
        fn run_in_background(&self, work: Box<dyn FnOnce() + Send>) -> std::io::Result<()> {
            self.0.lock().push(work);
            Ok(())
        }
    }

    let mut stage = Stage::new();
    stage.engine.set_environment(std::sync::Arc::new(HungThreads::default()));
    stage.play("F: SYNC\nadvance 1");
    assert_eq!(stage.engine.persistence().running_snapshot(), Some(SnapshotKind::SyncStream));
    stage
}

#[test]
fn clients_get_a_newline_each_second_until_their_image_is_complete() {
    let mut stage = stage_with_endless_image();
    stage.play("G: SYNC\nadvance 900");
    assert_eq!(stage.take_bytes("F"), b"");
    stage.advance(1200);
    assert_eq!([stage.take_bytes("F"), stage.take_bytes("G")], [b"\n\n"; 2]);

    let mut stage = Stage::new();
    start_sync(&mut stage);
    stage.advance(2100);
    assert_eq!(stage.take_bytes("F"), b"");
}

#[test]
fn snapshot_ends_when_its_last_client_leaves() {
    let mut stage = stage_with_endless_image();
    stage.play("F.close\nadvance 2");
    assert_eq!(stage.engine.persistence().running_snapshot(), None);
}

#[test]
fn clients_share_a_spooled_image_and_get_the_changes_after_it() {
    let dir = Scratch::new();
    let mut stage = Stage::with_options(&["--dir", dir.text()]);
    let mut noise = vec![0; 1_200_000];
    SmallRng::seed_from_u64(1).fill_bytes(&mut noise);
    for (key, value) in noise.chunks(400_000).enumerate() {
        stage.send("A", vec![b"GETSET".to_vec(), key.to_string().into_bytes(), value.to_vec()]);
    }
    // Three copies in memory would exceed the limit.
    let clients = ["F", "G", "H"];
    clients.into_iter().for_each(|client| stage.send(client, split("SYNC")));
    let first_bytes = next_bytes(&mut stage);
    stage.play("B: DEL 0\nB= :1");

    let changes = b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*2\r\n$3\r\nDEL\r\n$1\r\n0\r\n";
    assert_eq!(stage.engine.clients().closed().for_output, 0);
    for (client, mut sent) in clients.into_iter().zip([first_bytes, Vec::new(), Vec::new()]) {
        while !sent.ends_with(b"DEL\r\n$1\r\n0\r\n") {
            sent.extend(stage.take_bytes(client));
        }
        assert_eq!(image(sent.strip_suffix(changes).expect("the changes come last")).len(), 3);
    }
}

/// `redis-cli --rdb` makes backups. Tokens must grow after one was restored, even if the clock is late.
#[test]
fn image_contains_the_largest_fencing_token() {
    let mut stage = Stage::new();
    stage.play("A: LOCK lock a PX 1000\nA= :1700000000000000\nA: UNLOCK lock a\nA= :1");
    let items = image(&start_sync(&mut stage));
    assert!(items.iter().any(|item| matches!(item, Item::Note { value, .. } if value == b"1700000000000000")));
}

/// After a restore, a session lock gets a whole lease, in which its owner can take it again.
#[test]
fn image_marks_session_locks() {
    let mut stage = Stage::new();
    stage.play("A: LOCK lock a SESSION\nA~ :");
    let items = image(&start_sync(&mut stage));
    assert!(items.iter().any(|item| matches!(item, Item::Note { name, .. } if name == b"holdfast-session-lock")));
}

#[test]
fn hsetex_is_sent_as_commands_of_redis_7_4() {
    let mut stage = Stage::new();
    start_sync(&mut stage);
    stage.play("A: HSETEX h PX 500 FIELDS 1 f 1\nA= :1\nA: HINCRBYFLOAT h f 0.5\nA= \"1.5\"");
    assert_eq!(
        next_requests(&mut stage),
        "SELECT 0\nMULTI\nHSET h f 1\nHPEXPIREAT h 1700000000500 FIELDS 1 f\nEXEC\n\
         MULTI\nHSET h f 1.5\nHPEXPIREAT h 1700000000500 FIELDS 1 f\nEXEC\n"
    );
}

#[test]
fn full_sync_from_a_source_closes_and_refuses_streams() {
    let mut stage = Stage::new();
    start_sync(&mut stage);
    assert_eq!(super::SyncStreams::replicas(&mut stage.engine).len(), 1);
    stage.play("A: REPLICAOF source.invalid 6379\nA= +OK");
    assert!(super::SyncStreams::replicas(&mut stage.engine).is_empty());
    stage.play("G: SYNC\nG~ -ERR The full sync from the source is not complete");
}
