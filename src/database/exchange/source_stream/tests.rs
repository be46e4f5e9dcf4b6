//! The decoder with known commands, with streams that are cut anywhere, and with random bytes.

use super::*;
use crate::protocol::reply::Sink;
use crate::protocol::resp::Encoder;
use crate::testing::transcript::split;
use proptest::prelude::*;
use proptest::sample::Index;

const START: u64 = 1000;

fn decoder() -> StreamDecoder {
    StreamDecoder::new(StreamPosition { id: "id".to_owned(), offset: START, db: Some(0) }, Unsupported::default())
}

fn encode<S: AsRef<str>>(commands: &[S]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for argv in commands.iter().map(|command| split(command.as_ref())) {
        Encoder::new(&mut bytes, false).request(&argv.iter().map(Vec::as_slice).collect::<Vec<_>>());
    }
    bytes
}

fn effects(batch: &SourceBatch) -> Vec<String> {
    let effects = batch.changes.effects.iter();
    effects.map(|effect| format!("{} {}", effect.db, effect.argv.join(&b' ').escape_ascii())).collect()
}

fn position(batch: &SourceBatch) -> StreamPosition {
    let SourceProgress::At(position) = &batch.progress else { panic!("{batch:?}") };
    position.clone()
}

#[test]
fn deadlines_become_server_time_and_do_not_follow_the_wall_clock() {
    let stream = encode(&["SELECT 3", "set a WALL PXAT 5000", "PING", "expireat a 7", "SET b WALL", "PEXPIRE b 10"]);
    let mut decoder = decoder();
    assert_eq!(decoder.decode(&stream, 1000), Ok(()));
    let batch = decoder.take_batch().expect("a batch");
    assert_eq!(effects(&batch), ["3 SET a WALL PXAT 4000", "3 PEXPIREAT a 6000", "3 SET b WALL", "3 PEXPIRE b 10"]);
    assert_eq!(position(&batch).offset, START + stream.len() as u64);
    assert_eq!(decoder.take_batch(), None);
}

#[test]
fn only_data_commands_are_accepted() {
    for command in ["NOSUCH k", "ACL SETUSER a on", "CLOCK 5", "SOURCE", "TOKEN 9", "EVAL return 0", "SET k"] {
        let mut decoder = decoder();
        let error = decoder.decode(&encode(&["DEL a", "MULTI", "DEL b", command, "EXEC"]), 0).expect_err(command);
        assert!(error.starts_with("the command ") && error.ends_with(" is not supported"), "{error}");
        assert_eq!(effects(&decoder.take_batch().expect("a batch")), ["0 DEL a"]);
    }
}

#[test]
fn error_shows_no_part_of_a_secret_where_it_cuts_a_long_key() {
    let prefix = ":".repeat(crate::database::command::CLIPPED_MAX - 19);
    let command = format!("NOSUCH {prefix}b777fcab1e8a5c0369565a0aae");
    let error = decoder().decode(&encode(&[&command]), 0).expect_err("an unknown command");
    let hash = crate::base::secrets::hash_of(command.trim_start_matches("NOSUCH ").as_bytes());
    assert_eq!(error, format!("the command NOSUCH '{prefix}{hash}' is not supported"));
}

#[test]
fn write_in_an_unknown_database_is_refused() {
    let mut decoder = decoder();
    decoder.position.db = None;
    assert!(decoder.decode(&encode(&["PING", "DEL a"]), 0).is_err_and(|why| why.contains("replica")));
}

/// Commands and transactions. Each write is an INCR, and the writes of a transaction come in pairs.
fn stream() -> impl Strategy<Value = Vec<String>> {
    let single = prop_oneof![
        (0..16).prop_map(|db| format!("SELECT {db}")),
        "INCR [a-z]{1,20}",
        Just("PING".to_owned()),
        Just("REPLCONF GETACK *".to_owned()),
    ];
    let transaction = prop::collection::vec(single.clone(), 0..4).prop_map(|inner| {
        let (begin, end) = (["MULTI", "INCR BEGIN"].map(String::from), ["INCR END", "EXEC"].map(String::from));
        [&begin[..], &inner, &end].concat()
    });
    prop::collection::vec(prop_oneof![single.prop_map(|command| vec![command]), transaction], 1..12)
        .prop_map(|parts| parts.concat())
}

proptest! {
    #[test]
    fn stream_that_is_cut_and_resumed_gives_each_effect_once(
        commands in stream(),
        cuts in prop::collection::vec((any::<Index>(), any::<bool>()), 0..12),
    ) {
        let (mut db, mut expected) = ("0", Vec::new());
        for command in &commands {
            db = command.strip_prefix("SELECT ").unwrap_or(db);
            expected.extend(command.starts_with("INCR").then(|| format!("{db} {command}")));
        }
        let bytes = encode(&commands);
        let mut cuts: Vec<_> = cuts.iter().map(|(at, reconnects)| (at.index(bytes.len()), *reconnects)).collect();
        cuts.sort_unstable();
        let mut decoder = decoder();
        let (mut stored, mut sent, mut found) = (decoder.position.clone(), 0, Vec::new());
        for (end, reconnects) in cuts.into_iter().chain([(bytes.len(), false)]) {
            prop_assert_eq!(decoder.decode(&bytes[sent..end], 0), Ok(()));
            sent = end;
            if let Some(batch) = decoder.take_batch() {
                let count = |word| effects(&batch).iter().filter(|effect| effect.ends_with(word)).count();
                prop_assert_eq!(count("BEGIN"), count("END"));
                found.extend(effects(&batch));
                stored = position(&batch);
            }
            if reconnects {
                decoder = StreamDecoder::new(stored.clone(), Unsupported::default());
                sent = (stored.offset - START) as usize;
            }
        }
        prop_assert_eq!(found, expected);
        prop_assert_eq!(stored.offset, START + bytes.len() as u64);
    }

    #[test]
    fn damaged_stream_causes_no_panic_and_takes_little_memory(
        commands in stream(),
        place in any::<Index>(),
        noise in prop_oneof![prop::collection::vec(any::<u8>(), 1..20), "[*$0-9\r\n-]{1,14}".prop_map(Vec::from)],
    ) {
        let mut bytes = encode(&commands);
        let place = place.index(bytes.len());
        bytes.splice(place..=place, noise);
        let mut decoder = decoder();
        let _ = decoder.decode(&bytes, 0);
        prop_assert!(decoder.input.capacity() <= 2 * bytes.len() + 8);
        prop_assert!(decoder.take_batch().is_none_or(|batch| position(&batch).offset <= START + bytes.len() as u64));
    }
}
