//! Each state of a directory with each setting for persistence: a start has the newest data, or says how to choose.

use crate::defaults::download;
use crate::harness::{Connection, Scratch, Server, command, free_port, wait_for};
use std::fs::{self, File};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Something that has happened in a directory. Each step stores its own number in the key `step`.
#[derive(Debug, Clone, Copy)]
enum Step {
    /// Redis leaves a dump, an append-only file, or both with the same data.
    Dump,
    Aof,
    Both,
    /// Somebody copies the backup of another holdfast there.
    OtherBackup,
    /// A server with a journal runs, and is killed.
    Journal,
    /// The same, but it saves, or is backed up to its own directory, before its last write.
    Saved,
    BackedUp,
    /// The same, but CONFIG SET turns the journal off before the last write, and the server saves.
    TurnedOff,
    /// The same, but the journal is on again before the last write.
    TurnedOn,
    /// A server without a journal runs, saves, and is killed.
    NoJournal,
}

/// The columns of [`TABLE`]. A word in capitals is a variable, and `node` is the first node of a cluster.
const SETTINGS: [&[&str]; 7] = [
    &[],
    &["HOLDFAST_APPENDONLY", "yes"],
    &["node"],
    &["--appendonly", "yes"],
    &["--appendonly", "no"],
    &["--save", "60 1"],
    &["--save", ""],
];

/// For each of [`SETTINGS`], the number of the step whose data the server has, or `-` if it refuses to start. That is
/// the last step, except where `appendonly` chooses between two files, as on Redis.
const TABLE: &[(&[Step], &str)] = {
    use Step::*;
    &[
        (&[], "0000000"),
        (&[Dump], "1111111"),
        (&[Aof], "1111111"),
        (&[Both], "1111111"),
        (&[Aof, Dump], "---12--"),
        (&[Dump, Aof], "---21--"),
        (&[Aof, OtherBackup], "----2--"),
        (&[Aof, NoJournal], "2222222"),
        (&[NoJournal, Aof], "----1--"),
        (&[Journal], "1111---"),
        (&[Saved], "1111---"),
        (&[BackedUp], "1111---"),
        (&[Dump, Journal], "2222---"),
        (&[Aof, Saved], "2222---"),
        (&[Both, Journal], "2222---"),
        (&[NoJournal, Journal], "2222---"),
        (&[OtherBackup, Journal], "2222---"),
        (&[TurnedOff], "1111111"),
        (&[Aof, TurnedOff], "2222222"),
        (&[TurnedOff, NoJournal], "2222222"),
        (&[TurnedOff, Journal], "2222---"),
        (&[TurnedOn], "1111---"),
        (&[Journal, Dump], "-------"),
        (&[Journal, Aof], "-------"),
        (&[Journal, OtherBackup], "-------"),
        (&[Dump, Journal, Dump], "-------"),
        (&[Aof, Journal, Aof], "-------"),
        (&[TurnedOff, Aof], "-------"),
    ]
};

impl Step {
    fn run(self, dir: &Scratch, number: usize) {
        let (dump, set) = (dir.path().join("dump.rdb"), format!("SET step {number}"));
        let start = |options: &[&str]| Server::with_defaults(&[&["--dir", dir.text()], options].concat());
        let play = |server: &Server, requests: &[&str]| {
            requests.iter().for_each(|request| assert_eq!(server.connect().ask(request), "+OK", "{request}"));
        };
        match self {
            Self::Dump => {
                let head = &b"REDIS0010\xfa\x09redis-ver\x067.0.15\xfa\x0aredis-bits\xc0\x40\xfe\0\0\x04step\xc0"[..];
                fs::write(dump, [head, &[number as u8, 0xff], &[0; 8]].concat()).expect("written");
            }
            Self::Aof => {
                let files = dir.path().join("appendonlydir");
                let (increment, set) = ("appendonly.aof.1.incr.aof", redis::Cmd::set("step", number));
                fs::create_dir_all(&files)
                    .and_then(|()| fs::write(files.join(increment), set.get_packed_command()))
                    .and_then(|()| {
                        fs::write(files.join("appendonly.aof.manifest"), format!("file {increment} seq 1 type i\n"))
                    })
                    .expect("written");
            }
            Self::Both => [Self::Dump, Self::Aof].into_iter().for_each(|step| step.run(dir, number)),
            Self::OtherBackup => {
                let server = Server::start(&[]);
                play(&server, &[&set]);
                download(&server, &dump);
            }
            Self::Journal => play(&start(&[]), &[&set]),
            Self::Saved => play(&start(&[]), &["SET step old", "SAVE", &set]),
            Self::BackedUp => {
                let server = start(&[]);
                play(&server, &["SET step old"]);
                download(&server, &dump);
                play(&server, &[&set]);
            }
            Self::TurnedOff => play(&start(&[]), &["SET step old", "CONFIG SET appendonly no", &set, "SAVE"]),
            Self::TurnedOn => play(
                &start(&[]),
                &["SET step old", "CONFIG SET appendonly no", "SAVE", "CONFIG SET appendonly yes", &set],
            ),
            Self::NoJournal => play(&start(&["--save", "60 1"]), &[&set, "SAVE"]),
        }
    }
}

/// Leaves out the reserved space, which is large.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for file in fs::read_dir(from).expect("a directory").flatten() {
        let (name, target) = (file.file_name(), to.join(file.file_name()));
        if file.path().is_dir() {
            copy(&file.path(), &target);
        } else if !name.to_string_lossy().starts_with("holdfast.reserve") && name != "holdfast.next.part" {
            fs::copy(file.path(), target).expect("copied");
        }
    }
}

/// The number in the key `step` after a start, or the text of the refusal. `--check-config` must predict it.
fn start(dir: &Scratch, settings: &[&str]) -> Result<char, String> {
    let (port, cluster_port) = (free_port(), free_port());
    let server = || {
        let mut server = command();
        server.args(["--dir", dir.text(), "--port", &port.to_string()]);
        match settings {
            ["node"] => {
                server.args(["--cluster-port", &cluster_port.to_string(), "--sentinel-port", "0"]);
                server.args(["--cluster-nodes", &format!("127.0.0.1:{port}@{cluster_port}")])
            }
            [name @ "HOLDFAST_APPENDONLY", value] => server.env(name, value),
            options => server.args(options),
        };
        server
    };
    let check = server().arg("--check-config").stderr(Stdio::piped()).output().expect("it runs");

    let errors = dir.path().join("errors");
    let mut running = Server::launch(port, server().stderr(File::create(&errors).expect("a file")));
    let mut reply = None;
    wait_for("the server neither answers nor ends", || {
        reply = ask_for_step(port);
        reply.is_some() || running.end_within(Duration::ZERO).is_some()
    });
    let errors = fs::read_to_string(errors).expect("a file");
    assert_eq!((check.status.success(), &*String::from_utf8_lossy(&check.stderr)), (reply.is_some(), &*errors));
    reply.ok_or(errors)
}

fn ask_for_step(port: u16) -> Option<char> {
    let socket = TcpStream::connect(("127.0.0.1", port)).ok()?;
    let mut connection = Connection::through(Box::new(socket.try_clone().ok()?), socket);
    let reply =
        connection.try_send_raw(b"GET step\r\n").then(|| connection.reply_within(Duration::from_secs(20)))??;
    if reply == "nil" { Some('0') } else { reply.strip_prefix('"')?.chars().next() }
}

fn directory_after(name: &str, steps: &[Step]) -> Scratch {
    let dir = Scratch::new(name);
    steps.iter().zip(1..).for_each(|(step, number)| step.run(&dir, number));
    dir
}

#[test]
fn each_start_has_the_newest_data_or_is_refused() {
    for (steps, expected) in TABLE {
        let original = directory_after("stored-original", steps);
        let cell = |settings| {
            let dir = Scratch::new("stored-copy");
            copy(original.path(), dir.path());
            let refused = |text: String| if text.contains(" `mv ") { '-' } else { panic!("{steps:?}: {text}") };
            start(&dir, settings).unwrap_or_else(refused)
        };
        assert_eq!(String::from_iter(SETTINGS.map(cell)), *expected, "{steps:?}");
    }
}

#[test]
fn refusal_has_a_command_for_each_choice() {
    for steps in [[Step::Aof, Step::Dump], [Step::Journal, Step::Dump], [Step::Journal, Step::Aof]] {
        for (choice, expected) in ['1', '2'].into_iter().enumerate() {
            let dir = directory_after("stored 'choice' $x", &steps);
            let refusal = start(&dir, &[]).expect_err("two files have data");
            let commands: Vec<_> = refusal.split('`').filter(|part| part.starts_with("mv ")).collect();
            assert!(Command::new("sh").args(["-c", commands[choice]]).status().expect("a shell").success());
            assert_eq!(start(&dir, &[]), Ok(expected), "{refusal}");
        }
    }
}

/// Otherwise the dump would replace what the journal has stored since.
#[test]
fn dump_that_returns_after_its_journal_has_continued_is_not_loaded() {
    let dir = directory_after("stored-returned", &[Step::TurnedOff]);
    let [dump, away] = ["dump.rdb", "away"].map(|name| dir.path().join(name));
    fs::rename(&dump, &away).expect("moved");
    Step::Journal.run(&dir, 2);
    fs::rename(&away, &dump).expect("moved");
    assert_eq!(start(&dir, &[]), Ok('2'));
}
