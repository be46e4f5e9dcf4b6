//! `holdfast lock` and `holdfast locks`, run as a user runs them.

mod connections;
mod list;
mod losses;
mod modes;
mod runs;
#[cfg(target_os = "linux")]
mod terminal;

use crate::harness::{Server, command, send_signal, wait_for};
use nix::sys::signal::Signal;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

/// A script that prints its process id, and ends with 0 when it gets a line.
const WAITS: &str = "echo $$; read line";

fn url(port: u16) -> String {
    format!("redis://127.0.0.1:{port}")
}

/// The program with these words as arguments, as a client of the server on `port`.
fn client(port: u16, words: &str) -> Command {
    let mut client = command();
    client.args(words.split_whitespace()).env("HOLDFAST_URL", url(port)).env_remove("REDISCLI_AUTH");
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

    /// Asserts the exit code and the output, and that there was no error.
    #[track_caller]
    fn assert_is(&self, code: i32, output: &str) {
        assert_eq!(*self, Self { code, output: output.to_owned(), errors: String::new() });
    }
}

fn run(command: &mut Command) -> Ended {
    Running::start(command).end()
}

/// A process with pipes. Dropping it kills the process.
struct Running {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Running {
    fn start(command: &mut Command) -> Self {
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("it starts");
        Self { output: BufReader::new(child.stdout.take().expect("a pipe")), child }
    }

    /// Starts `holdfast lock` with a script whose first line of output is a process id, and returns that, too.
    fn holding(port: u16, words: &str, script: &str) -> (Self, u32) {
        let mut wrapper = Self::start(&mut lock(port, words, script));
        let line = wrapper.line();
        let Ok(pid) = line.parse() else { panic!("{line:?}, then {:?}", wrapper.end()) };
        (wrapper, pid)
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.output.read_line(&mut line).expect("text");
        line.trim_end().to_owned()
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
        wait_for("the process does not end", || self.child.try_wait().expect("a child").is_some());
        let (mut output, mut errors) = (String::new(), String::new());
        self.output.read_to_string(&mut output).expect("text");
        self.child.stderr.take().expect("a pipe").read_to_string(&mut errors).expect("text");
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
