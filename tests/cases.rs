//! Sends the requests of `tests/cases` over real sockets and compares the replies with those of redis-server 7.0.15.
//!
//! The line `until REQUEST ~ TEXT` repeats a request on a connection of its own until the reply contains the text.

use crate::harness::{Connection, Server, wait_for};
use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

#[test]
fn every_case_gets_the_replies_of_redis() {
    let server = Server::start(&[]);
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases");
    let mut files: Vec<_> =
        std::fs::read_dir(folder).expect("the cases").map(|file| file.expect("a file").path()).collect();
    files.sort();
    assert!(files.len() >= 11, "the cases are there");
    for file in files {
        play(&file, server.port);
    }
}

/// Runs one case on an empty server.
fn play(file: &Path, port: u16) {
    let mut first = Connection::to(port);
    first.ask("FLUSHALL");
    first.ask("SCRIPT FLUSH");
    let mut lines: HashMap<String, Connection> = HashMap::new();
    let text = std::fs::read_to_string(file).expect("a case");
    for (number, line) in text.lines().enumerate() {
        let line = line.trim();
        let place = format!("{}:{}: {line}", file.display(), number + 1);
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        if let Some(seconds) = line.strip_prefix("sleep ") {
            std::thread::sleep(Duration::from_secs_f64(seconds.parse().expect("seconds")));
            continue;
        }
        if let Some((request, text)) = line.strip_prefix("until ").and_then(|rest| rest.split_once(" ~ ")) {
            wait_for(&place, || first.ask(request).contains(text));
            continue;
        }
        if let Some(who) = line.strip_suffix(".close") {
            lines.remove(who);
            continue;
        }
        let at = line.find([':', '=', '~', '!', '>']).unwrap_or_else(|| panic!("not understood: {place}"));
        let rest = line[at + 1..].trim_start();
        let connection = lines.entry(line[..at].to_owned()).or_insert_with(|| Connection::to(port));
        match &line[at..=at] {
            ":" => connection.send(rest),
            ">" => connection.send_raw(&crate::text::split(rest)[0]),
            "!" => {
                let wait = Duration::from_secs_f64(rest.parse().expect("seconds"));
                assert_eq!(connection.reply_within(wait), None, "{place}");
            }
            kind => {
                let got = connection.reply_within(Duration::from_secs(10)).expect(&place);
                let fits =
                    if kind == "=" { got == rest } else { regex::Regex::new(rest).expect("a pattern").is_match(&got) };
                assert!(fits, "{place}\n  got {got}");
            }
        }
    }
}
