//! The command line `holdfast export-aof`.

use crate::harness::{Scratch, Server, command};
use std::process::Stdio;

/// Runs `export-aof` into the directory `to` within `dir`. Returns whether it succeeded, and its output.
pub(crate) fn export(dir: &Scratch, to: &str, options: &[&str]) -> (bool, String) {
    let mut command = command();
    command.arg("export-aof").arg(dir.path().join(to)).args(["--dir", dir.text()]).args(options);
    let done = command.stdout(Stdio::piped()).stderr(Stdio::piped()).output().expect("it runs");
    (done.status.success(), String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned())
}

/// A server in `dir` with the exported data of `data_dir`. Their TTLs continue from the newest entry.
pub(crate) fn start_exported(data_dir: &str, dir: &Scratch) -> Server {
    let (done, output) = export(dir, "appendonlydir", &["--allow-stale", "--appendonly", "yes", "--dir", data_dir]);
    assert!(done, "{output}");
    Server::start(&["--appendonly", "yes", "--dir", dir.text()])
}

#[test]
fn export_never_prefers_an_older_dump_to_the_journal() {
    let dir = Scratch::new("export");
    let server = Server::start(&["--dir", dir.text(), "--appendonly", "yes"]);
    assert_eq!(server.connect().ask("SAVE"), "+OK");
    assert_eq!(server.connect().ask("SET lock owner PX 600000"), "+OK");
    drop(server);
    let (done, output) = export(&dir, "out", &["--appendonly", "no"]);
    assert!(
        !done && output.contains("appendonlydir holds a journal, which is read with --appendonly yes only"),
        "{output}"
    );
    let (done, output) = export(&dir, "out", &[]);
    assert!(done && output.starts_with("1 keys written to "), "{output}");
}

#[test]
fn export_of_a_directory_without_data_fails() {
    let dir = Scratch::new("export-nothing");
    for appendonly in ["no", "yes"] {
        let (done, output) = export(&dir, "out", &["--appendonly", appendonly]);
        assert!(!done && output.contains("there is nothing to export"), "appendonly {appendonly}: {output}");
    }
    assert_eq!(std::fs::read_dir(dir.path()).expect("a directory").count(), 0, "a failed export leaves no file");
}

#[test]
fn export_replaces_no_append_only_file() {
    let dir = Scratch::new("export-occupied");
    let server = Server::start(&["--dir", dir.text()]);
    assert_eq!(server.connect().ask("SET lock owner"), "+OK");
    assert_eq!(server.connect().ask("SAVE"), "+OK");
    drop(server);
    let target = dir.path().join("out");
    std::fs::create_dir(&target).expect("a directory");
    for name in ["appendonly.aof.manifest", "appendonly.aof.7.incr.aof"] {
        std::fs::write(target.join(name), "data").expect("written");
        let (done, output) = export(&dir, "out", &[]);
        assert!(!done && output.contains(name), "{output}");
        assert_eq!(std::fs::read_dir(&target).expect("a directory").count(), 1, "a refused export writes no file");
        assert_eq!(std::fs::read_to_string(target.join(name)).expect("it is there"), "data");
        std::fs::remove_file(target.join(name)).expect("it is there");
    }
    let (done, output) = export(&dir, "out", &[]);
    assert!(done && output.starts_with("1 keys written to "), "{output}");
}

#[test]
fn empty_log_does_not_hide_the_append_only_file_of_redis() {
    let dir = Scratch::new("export-empty-log");
    assert_eq!(Server::start(&["--dir", dir.text(), "--appendonly", "yes"]).connect().ask("DBSIZE"), ":0");
    let commands = redis::pipe().set("lock", "A").get_packed_pipeline();
    std::fs::write(dir.path().join("appendonly.aof"), commands).expect("a file");
    let (done, output) = export(&dir, "out", &["--appendonly", "yes"]);
    assert!(done && output.contains("1 keys written to "), "{output}");
}

#[test]
fn deleted_log_is_not_replaced_by_an_older_append_only_file() {
    let dir = Scratch::new("export-deleted-log");
    std::fs::write(dir.path().join("appendonly.aof"), redis::pipe().set("old", "A").get_packed_pipeline())
        .expect("a file");
    assert_eq!(Server::start(&["--dir", dir.text(), "--appendonly", "yes"]).connect().ask("SET lock B"), "+OK");
    for file in std::fs::read_dir(dir.path().join("appendonlydir")).expect("a directory").flatten() {
        if file.file_name() != "holdfast.spare1" {
            std::fs::remove_file(file.path()).expect("it is there");
        }
    }
    let (done, output) = export(&dir, "out", &["--appendonly", "yes"]);
    assert!(!done && output.contains("holdfast.manifest is missing"), "{output}");
}
