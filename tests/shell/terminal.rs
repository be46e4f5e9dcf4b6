//! `holdfast lock` in an interactive shell.

use super::{is_held, state, url};
use crate::harness::{Server, wait_for};
use nix::fcntl::OFlag;
use nix::pty::{PtyMaster, grantpt, posix_openpt, ptsname_r, unlockpt};
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

/// bash on its own terminal. `$H` is the program under test.
pub(super) struct Shell {
    bash: Child,
    terminal: PtyMaster,
    screen: String,
}

impl Shell {
    pub(super) fn start(server: &Server) -> Self {
        let terminal =
            posix_openpt(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC).expect("a terminal");
        grantpt(&terminal).and_then(|()| unlockpt(&terminal)).expect("its other side");
        let name = ptsname_r(&terminal).expect("its name");
        let open = || {
            File::options().read(true).write(true).custom_flags(OFlag::O_NOCTTY.bits()).open(&name).expect("it opens")
        };
        let mut bash = Command::new("setsid");
        bash.args(["--ctty", "env", "--default-signal", "bash", "--norc", "--noediting", "+o", "history", "-i"]);
        bash.env("H", env!("CARGO_BIN_EXE_holdfast")).env("HOLDFAST_URL", url(server.port)).env("PS1", "prompt>");
        let bash = bash.stdin(open()).stdout(open()).stderr(open()).env("LC_ALL", "C").spawn().expect("bash starts");
        let mut shell = Self { bash, terminal, screen: String::new() };
        shell.expect("prompt>");
        shell
    }

    pub(super) fn press(&mut self, keys: &str) {
        self.terminal.write_all(keys.as_bytes()).expect("the terminal takes input");
    }

    /// Waits for `text`, and returns what the terminal has shown before it.
    #[track_caller]
    pub(super) fn expect(&mut self, text: &str) -> String {
        let deadline = Instant::now() + Duration::from_secs(20);
        loop {
            if let Some((before, after)) = self.screen.split_once(text) {
                let before = before.to_owned();
                self.screen = after.to_owned();
                return before;
            }
            assert!(Instant::now() < deadline, "no {text:?} in {:?}", self.screen);
            let mut bytes = [0; 1024];
            match self.terminal.read(&mut bytes) {
                Ok(length) => self.screen += &String::from_utf8_lossy(&bytes[..length]),
                Err(_) => std::thread::sleep(Duration::from_millis(5)),
            }
        }
    }

    /// Types a line with `COMMAND` in the place of a script that repeats the lines of the terminal. Returns its process
    /// id. The quotes in `pi""d` keep the echo of the line from matching.
    fn start_job(&mut self, line: &str) -> u32 {
        let script = r#"sh -c 'echo pi""d $$; while read line </dev/tty; do echo "got $line"; done'"#;
        self.press(&format!("{}\n", line.replace("COMMAND", script)));
        self.expect("pid ");
        self.expect("\r\n").parse().expect("a process id")
    }

    #[track_caller]
    fn assert_job_reads(&mut self, line: &str) {
        self.press(&format!("{line}\n"));
        self.expect(&format!("got {line}"));
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // Its jobs end when the terminal closes.
        let _ = self.bash.kill();
        let _ = self.bash.wait();
    }
}

#[test]
fn command_reads_the_terminal_and_obeys_ctrl_z_fg_and_ctrl_c() {
    let server = Server::start(&[]);
    let mut shell = Shell::start(&server);
    for line in ["$H lock k -- COMMAND", "set -o pipefail; $H lock k -- COMMAND | cat"] {
        let command = shell.start_job(line);
        shell.assert_job_reads("one");
        shell.press("\x1a");
        shell.expect("Stopped");
        shell.expect("prompt>");
        assert_eq!(state(command), Some('T'));
        shell.press("fg\n");
        wait_for("the command does not continue", || state(command) != Some('T'));
        shell.assert_job_reads("two");
        shell.press("\x03");
        shell.expect("prompt>");
        shell.press("echo code $?\n");
        shell.expect("code 130");
        assert!(!is_held(&server, "k"));
    }
}

#[test]
fn command_has_the_terminal_from_its_start_and_a_script_gets_it_back() {
    let server = Server::start(&[]);
    let mut shell = Shell::start(&server);
    // Its group, and the foreground group.
    shell
        .press("sh -c '$H lock k -- cut -d\" \" -f5,8 /proc/self/stat; echo e\"\"nd; read line; echo \"got $line\"'\n");
    let screen = shell.expect("\r\nend");
    let (group, foreground) = screen.lines().last().and_then(|line| line.split_once(' ')).expect("two groups");
    assert_eq!(group, foreground);
    shell.assert_job_reads("afterwards");
}

#[test]
fn job_in_the_background_waits_for_the_terminal() {
    let server = Server::start(&[]);
    let mut shell = Shell::start(&server);
    let command = shell.start_job("set -b; $H lock k -- COMMAND & wait");
    shell.expect("Stopped");
    shell.press("fg\n");
    wait_for("the command does not continue", || state(command) != Some('T'));
    shell.assert_job_reads("one");
}

#[test]
fn ctrl_z_reaches_a_command_without_the_terminal_and_the_guard_ends_it() {
    let server = Server::start(&[]);
    let mut shell = Shell::start(&server);
    shell.press("$H lock --ttl 3 k -- sh -c 'echo pi\"\"d $$; exec sleep 60' </dev/null\n");
    shell.expect("pid ");
    let command = shell.expect("\r\n").parse().expect("a process id");
    shell.press("\x1a");
    shell.expect("Stopped");
    wait_for("the command is not suspended", || matches!(state(command), Some('T') | None));
    wait_for("the command outlives its lease", || state(command).is_none());
    shell.press("fg; echo code $?\n");
    shell.expect("code 76");
}

#[test]
fn wait_names_the_holder_and_ctrl_c_ends_it_with_its_script() {
    let server = Server::start(&[]);
    assert!(server.connect().ask("LOCK k worker-a PX 600000").starts_with(':'));
    let mut shell = Shell::start(&server);
    shell.press("bash -c '$H lock k -- true; exit 0'\n");
    shell.expect("holdfast: waiting for k, held for ");
    shell.expect("by worker-a");
    shell.press("\x03");
    shell.expect("prompt>");
    shell.press("echo code $?\n");
    shell.expect("code 130");
}
