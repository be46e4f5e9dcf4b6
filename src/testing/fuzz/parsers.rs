//! The parsers with their samples. What a parser accepts must also survive commands and a snapshot.

use super::Target;
use crate::config::Config;
use crate::data_types::rdb::{self, Format, Item, read_any_image};
use crate::data_types::value::EncodingLimits;
use crate::database::exchange::{Import, StreamDecoder, Unsupported};
use crate::database::keyspace::{State, StreamPosition};
use crate::execution::acl::Users;
use crate::execution::server_commands::catalog_of_commands;
use crate::testing::transcript::{BEGINNING, Scratch, Stage, config_of, split};

/// Each line has a description, and the reply of DUMP without its checksum.
const PAYLOADS: &str = include_str!("payloads.txt");

/// What Redis and Valkey log and replicate. A change of these lines leaves the protocol intact.
const COMMANDS: &[&str] = &[
    "SELECT 1\nMULTI\nSET k v PXAT 1800000000000 IFEQ x\nPEXPIREAT k 1800000000001 NX\nEXEC\nRENAME k l\nDELEX l",
    "SELECT 0\nMSETEX 2 a 1 b 2 NX EXAT 1800000000\nINCRBY a 5\nCOPY a c DB 1\nSWAPDB 0 1\nARSET x 0 v\nRENAME x b",
    "SELECT 0\nHSETEX h FNX PXAT 1800000000000 FIELDS 2 a 1 b 2\nHPEXPIREAT h 1700000000005 LT FIELDS 1 a\n\
     HSETEX h KEEPTTL FIELDS 1 a 3\nHPERSIST h FIELDS 1 b\nHGETDEL h FIELDS 1 b\nMOVE h 1",
    "SELECT 0\nXADD s 1-1 a 1\nXADD s KEEPREF MAXLEN = 5 IDMP p i 2-0 a 1\nXGROUP CREATE s g 0 ENTRIESREAD 0\n\
     XCLAIM s g c 0 1-1 TIME 1700000000000 RETRYCOUNT 1 FORCE JUSTID LASTID 1-1\nXACK s g 1-1\nXDEL s 1-1\n\
     XSETID s 3-0 ENTRIESADDED 9 MAXDELETEDID 1-1\nXTRIM s MINID 2",
    "SELECT 0\nRPUSH l a b\nLMOVE l l LEFT RIGHT\nSADD u 1 2\nZADD z 1.5 a\nPFADD p a b\nGEOADD g 13.3 38.1 x\nPING",
];

fn payloads() -> Vec<Vec<u8>> {
    let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).expect("ASCII"), 16).expect("two hex digits");
    let lines = PAYLOADS.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '));
    lines.map(|(_, hex)| hex.as_bytes().chunks(2).map(byte).collect()).collect()
}

/// Sends the request with one more argument, and returns whether it has succeeded.
fn send(stage: &mut Stage, request: &str, last: &[&[u8]]) -> bool {
    stage.send("A", split(request).into_iter().chain(last.iter().map(|word| word.to_vec())).collect());
    !stage.next_reply("A").expect("a reply").starts_with('-')
}

pub(super) fn payload() -> Target {
    const USES: &str = "DUMP k, HGETALL k, HINCRBY k a 1, HPERSIST k FIELDS 1 b, LPOP k, SPOP k, ZPOPMAX k, \
        XINFO STREAM k FULL, XADD k * f v, XREADGROUP GROUP g c STREAMS k >, XREADGROUP GROUP g c STREAMS k 0, \
        XAUTOCLAIM k g d 0 0, XINFO GROUPS k, XREVRANGE k + -, XDEL k 2-1, XTRIM k MAXLEN 1, XACK k g 1-1";
    let mut stage = Stage::new();
    Target::new(payloads(), move |input| {
        let Some((data, version)) = input.split_last_chunk() else { return false };
        let sealed = rdb::seal_as(Format(u16::from_le_bytes(*version)), data.to_vec());
        send(&mut stage, "FLUSHALL", &[]);
        if !send(&mut stage, "RESTORE k 0", &[&sealed]) {
            return rdb::foreign_type(&sealed).is_some();
        }
        stage.assert_reloads();
        for request in USES.split(", ") {
            send(&mut stage, request, &[]);
        }
        stage.assert_reloads();
        true
    })
}

/// An image with all kinds of parts for each payload. It has no checksum.
fn images() -> Vec<Vec<u8>> {
    let image = |payload: Vec<u8>| {
        let (data, version) = payload.split_last_chunk::<2>().expect("a version");
        let header = if version[0] == 80 { "VALKEY080".to_owned() } else { format!("REDIS{:04}", version[0]) };
        let parts =
            b"\xfa\x0eholdfast-token\xc0\x07\xf5\x0f#!lua name=one\n\xf7\x01\x02\x02\x05\x01x\x00\xfe\x01\xfb\x01\x01\
            \xf4\x01\x01\x01\xfc\x00\x40\x94\x52\xa3\x03\x00\x00\xf8\x05";
        [header.as_bytes(), parts, &data[..1], b"\x01k", &data[1..], b"\xff\0\0\0\0\0\0\0\0"].concat()
    };
    payloads().into_iter().map(image).collect()
}

pub(super) fn image() -> Target {
    let limits = EncodingLimits::default();
    Target::new(images(), move |input| {
        let read = read_any_image(input, &limits, |item| {
            if let Ok(Item::Key { value, .. }) = item {
                let sealed = rdb::dump(&value, 0);
                assert_eq!(rdb::Payload::open(&sealed).expect("sound").value(false, &limits).expect("sound"), value);
            }
            Ok(())
        });
        read.is_ok()
    })
}

/// Converts lines of words to requests. Other input stays as it is.
fn as_requests(input: &[u8]) -> Vec<u8> {
    if !input.starts_with(b"SELECT") {
        return input.to_vec();
    }
    let mut out = Vec::new();
    for line in input.split(|byte| *byte == b'\n') {
        let words: Vec<_> = line.split(|byte| *byte == b' ').filter(|word| !word.is_empty()).collect();
        out.extend(format!("*{}\r\n", words.len()).bytes());
        for word in words {
            out.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
        }
    }
    out
}

fn command_samples() -> Vec<Vec<u8>> {
    COMMANDS.iter().flat_map(|lines| [lines.as_bytes().to_vec(), as_requests(lines.as_bytes())]).collect()
}

pub(super) fn append_only_file() -> Target {
    let (dir, limits) = (Scratch::new(), EncodingLimits::default());
    let with_base = [&images()[0][..], b"#TS:1700000000\r\n", &as_requests(COMMANDS[0].as_bytes())].concat();
    let manifest = b"file a seq 1 type b\nfile \"old\" seq 1 type h\nfile a seq 2 type i startoffset 0\n".to_vec();
    Target::new([command_samples(), vec![with_base, manifest]].concat(), move |input| {
        let (manifest, file) = match input.starts_with(b"file") {
            true => (input, Vec::new()),
            false => (&b"file a seq 1 type b"[..], as_requests(input)),
        };
        std::fs::write(dir.path().join("a.manifest"), manifest).expect("a file");
        std::fs::write(dir.path().join("a"), file).expect("a file");
        let mut state = State::new(2, BEGINNING);
        Import::new(&mut state, BEGINNING, &limits, Unsupported::new(true)).aof(dir.path(), "a", true).is_ok()
    })
}

pub(super) fn replication_stream() -> Target {
    Target::new(command_samples(), |input| {
        let position = StreamPosition { id: Default::default(), offset: 0, db: None };
        let mut decoder = StreamDecoder::new(position, Unsupported::new(true));
        as_requests(input).chunks(1 + input.len() % 50).all(|piece| {
            let outcome = decoder.decode(piece, 1000);
            decoder.take_batch();
            outcome.is_ok()
        })
    })
}

pub(super) fn hyperloglog() -> Target {
    let mut stage = Stage::new();
    let samples = [0, 3, 200, 3000].map(|count| {
        let elements: Vec<_> = (0..count).map(|element: u32| element.to_le_bytes()).collect();
        send(&mut stage, "PFADD k", &elements.iter().map(|element| &element[..]).collect::<Vec<_>>());
        let Some(crate::data_types::value::Value::String(sketch)) = stage.engine.state().value(0, b"k") else {
            panic!("PFADD creates a string");
        };
        sketch.scalar().to_vec()
    });
    Target::new(samples.to_vec(), move |input| {
        let requests = ["PFCOUNT k", "PFADD k x y z", "PFCOUNT k k", "PFMERGE k k", "PFDEBUG GETREG k"];
        let is_accepted = |request: &&&str| send(&mut stage, "SET k", &[input]) && send(&mut stage, request, &[]);
        requests.iter().filter(is_accepted).count() == requests.len()
    })
}

pub(super) fn config_file() -> Target {
    // No sample has a setting that names a file.
    let samples: [&[u8]; 3] = [
        b"\xef\xbb\xbf# a comment\r\nport 7000\r\nbind 127.0.0.1 -::1\r\n\
          requirepass \"a\\x41 b\"\r\nsave 60 1 10 5\r\n",
        b"maxmemory\t100mb\rclient-output-buffer-limit pubsub 32mb 8mb 60\rnotify-keyspace-events KEA\r\
          rename-command FLUSHDB ''\ruser app on >secret ~lock:* +@all\rlatency-tracking-info-percentiles 50 99.9\r",
        b"cluster-nodes 10.0.0.1:7000@17000,[::1]:7001\nmasterauth x\nappendonly yes\nlock-names orders:*\n\
          unixsocketperm 700\nproc-title-template \"{title} {port}\"\nhide-user-data-from-log yes\nMAXCLIENTS 10\n",
    ];
    Target::new(samples.map(<[u8]>::to_vec).to_vec(), |mut input| {
        Config::read(&["-".into()], &mut input, &[], |_| Vec::new())
            .inspect_err(|error| drop(error.to_string()))
            .is_ok()
    })
}

pub(super) fn acl_file() -> Target {
    let samples: [&[u8]; 2] = [
        b"\xef\xbb\xbfUSER default on nopass ~* &* alldbs +@all\r\n\
          user\tapp on >secret %R~a:* -@dangerous +config|get\r\n",
        b"user a off #5e884898da28047151d0e56f8dc6292773603d0d6aabbdd62a11ef721d1542d8 resetchannels &news\n\n\
          user b on (+get ~x*) (%W~y +set) +select|0 sanitize-payload\n",
    ];
    let (users, dir) = (Users::new(catalog_of_commands()), Scratch::new());
    let config = config_of(&["--aclfile", &format!("{}/users.acl", dir.text())]);
    Target::new(samples.map(<[u8]>::to_vec).to_vec(), move |input| {
        std::fs::write(dir.path().join("users.acl"), input).expect("a file");
        let Ok((path, text)) = config.read_acl_file() else { return false };
        users.loaded(&path, &text, false).inspect(|loaded| drop(loaded.lines_for_file())).is_ok()
    })
}
