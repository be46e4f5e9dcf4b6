//! The subcommands, run as a user runs them.

mod backup;
mod cluster;
mod connections;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod descendants;
#[cfg(target_os = "linux")]
mod flock;
mod help;
mod list;
mod losses;
mod member_list;
mod migrate;
mod modes;
mod nesting;
mod runs;
#[cfg(target_os = "linux")]
mod terminal;
mod unlock;

use crate::harness::{Server, send_signal, wait_for};
use nix::sys::signal::Signal;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

/// A script that prints its process id, and ends with 0 when it gets a line.
const WAITS: &str = "echo $$; read line";

fn url(port: u16) -> String {
    format!("redis://127.0.0.1:{port}")
}

/// A program that does not depend on how the tests were started: `nohup make test &` ignores signals, and a wrapper in
/// the foreground of a terminal takes each SIGINT for Ctrl-C.
fn with_default_signals(program: &str) -> Command {
    let mut command = Command::new("env");
    // The env(1) of macOS lacks the option.
    command.args(cfg!(target_os = "linux").then_some("--default-signal")).arg(program).process_group(0);
    command.env_remove("HOLDFAST_OWNER").env_remove("REDISCLI_AUTH");
    command
}

/// The program with these words as arguments, as a client of the server on `port`.
fn client(port: u16, words: &str) -> Command {
    let mut client = with_default_signals(env!("CARGO_BIN_EXE_holdfast"));
    client.args(words.split_whitespace()).env("HOLDFAST_URL", url(port));
    client
}

/// `holdfast lock WORDS -- sh -c SCRIPT`.
fn lock(port: u16, words: &str, script: &str) -> Command {
    let mut lock = client(port, &format!("lock {words} -- sh -c"));
    lock.arg(script);
    lock
}

/// The exit code, the output and the errors of a process.
#[derive(Debug, PartialEq, Eq)]
struct Ended {
    code: i32,
    output: String,
    errors: String,
}

impl Ended {
    /// Asserts the exit code, that there was no output, and that the errors contain `message`.
    #[track_caller]
    fn assert_failure(&self, code: i32, message: &str) {
        assert!(self.code == code && self.output.is_empty() && self.errors.contains(message), "{self:?}");
    }

    /// The output of a success.
    #[track_caller]
    fn json(&self) -> serde_json::Value {
        assert_eq!(self.code, 0, "{self:?}");
        serde_json::from_str(&self.output).expect("JSON")
    }

    /// Asserts the exit code and the output, and that there was no error.
    #[track_caller]
    fn assert_is(&self, code: i32, output: &str) {
        assert_eq!(*self, Self { code, output: output.to_owned(), errors: String::new() });
    }
}

fn run(command: &mut Command) -> Ended {
    Running::start(command).end()
}

/// The lines of a pipe, with their ends. Each wait for one has a limit.
struct Lines(Receiver<String>);

impl Lines {
    fn of(pipe: Option<impl Read + Send + 'static>) -> Self {
        let (mut pipe, (sender, receiver)) = (BufReader::new(pipe.expect("a pipe")), channel());
        std::thread::spawn(move || {
            let mut line = String::new();
            while pipe.read_line(&mut line).expect("text") > 0 && sender.send(std::mem::take(&mut line)).is_ok() {}
        });
        Self(receiver)
    }
}

impl Iterator for Lines {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        let line = self.0.recv_timeout(Duration::from_secs(50));
        assert_ne!(line, Err(RecvTimeoutError::Timeout), "the pipe stays open and silent");
        line.ok()
    }
}

/// A process with pipes. Dropping it kills the process.
struct Running {
    child: Child,
    output: Lines,
    errors: Lines,
}

impl Running {
    fn start(command: &mut Command) -> Self {
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("it starts");
        Self { output: Lines::of(child.stdout.take()), errors: Lines::of(child.stderr.take()), child }
    }

    /// Starts `holdfast lock` with a script whose first line of output is a process id, and returns that, too.
    fn holding(port: u16, words: &str, script: &str) -> (Self, u32) {
        let mut wrapper = Self::start(&mut lock(port, words, script));
        let line = wrapper.line();
        let Ok(pid) = line.parse() else { panic!("{line:?}, then {:?}", wrapper.end()) };
        (wrapper, pid)
    }

    fn line(&mut self) -> String {
        self.output.next().unwrap_or_default().trim_end().to_owned()
    }

    fn write(&mut self, text: &str) {
        self.child.stdin.as_mut().expect("a pipe").write_all(text.as_bytes()).expect("it reads");
    }

    fn signal(&self, signal: Signal) {
        send_signal(self.child.id(), signal);
    }

    /// Lets the script [`WAITS`] end.
    fn finish(mut self) -> Ended {
        self.write("\n");
        self.end()
    }

    /// Waits for the end. The input stays open.
    fn end(mut self) -> Ended {
        let (output, errors) = (self.output.by_ref().collect(), self.errors.by_ref().collect());
        wait_for("the process does not end", || self.child.try_wait().expect("a child").is_some());
        Ended { code: self.child.wait().expect("a child").code().unwrap_or(-1), output, errors }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Fails if the process has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The letter of the state of a process, as in ps(1); `None` if it has ended.
fn state(pid: u32) -> Option<char> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next().filter(|state| *state != 'Z')
}

fn is_held(server: &Server, key: &str) -> bool {
    server.connect().ask(&format!("EXISTS {key}")) == ":1"
}

fn wait_for_waiters(server: &Server, key: &str, count: usize) {
    let (mut client, expected) = (server.connect(), format!("\"waiters\", :{count},"));
    wait_for("the number of waiters is wrong", || client.ask(&format!("LOCKS GET {key}")).contains(&expected));
}
