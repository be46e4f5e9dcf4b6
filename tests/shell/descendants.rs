//! Which processes of the command end, and when. `flock.rs` has the signals.

use super::{Running, is_held, state, url, with_default_signals};
use crate::harness::{Server, process_status, send_signal};
use nix::sys::signal::Signal;

/// Starts an orphan with a session of its own that ignores SIGTERM. Prints its id, and then that of the guard.
const DAEMON: &str = "echo $(setsid sh -c 'trap \"\" TERM; echo $$; exec sleep 60 >&- 2>&-' &); echo $PPID; read line";

#[test]
fn even_a_daemon_ends_after_a_loss_a_kill_or_an_interrupt() {
    let server = Server::start(&[]);
    for event in ["loss", "late-loss", "wrapper", "guard", "SIGINT", "SIGQUIT"] {
        let words = format!("--ttl {} --kill-after 0.1 {event}", if event == "loss" { 4 } else { 600 });
        let (mut wrapper, daemon) = Running::holding(server.port, &words, &format!("trap 'exit 0' INT QUIT; {DAEMON}"));
        let guard = wrapper.line().parse().expect("a process id");
        match event {
            "loss" | "late-loss" => assert_eq!(server.connect().ask(&format!("DEL {event}")), ":1"),
            "wrapper" => wrapper.signal(Signal::SIGKILL),
            "guard" => send_signal(guard, Signal::SIGKILL),
            signal => wrapper.signal(signal.parse().expect("a signal")),
        }
        let ended = if event == "late-loss" { wrapper.finish() } else { wrapper.end() };
        assert_eq!(state(daemon), None, "{event}: {ended:?}");
    }
}

#[test]
fn after_a_normal_end_only_a_daemon_stays_and_the_others_are_named() {
    let server = Server::start(&[]);
    let (mut wrapper, helper) = Running::holding(server.port, "k", &format!("timeout 60 sleep 60 & echo $!; {DAEMON}"));
    let [daemon, _] = [(); 2].map(|()| wrapper.line().parse().expect("a process id"));
    let ended = wrapper.finish();
    ended.assert_failure(0, &format!("killed what the command left running: timeout ({helper}), sleep ("));
    ended.assert_failure(0, &format!("left running without the lock: sleep ({daemon})"));
    assert!(ended.errors.lines().count() == 2 && !is_held(&server, "k"));
    assert!(state(helper).is_none() && state(daemon).is_some());
    send_signal(daemon, Signal::SIGKILL);
}

#[test]
fn daemon_ends_if_a_signal_kills_the_command() {
    let server = Server::start(&[]);
    let (wrapper, daemon) = Running::holding(server.port, "--kill-after 0.1 k", &format!("{DAEMON}; kill -KILL $$"));
    assert_eq!((wrapper.finish().code, state(daemon)), (137, None));
}

#[test]
fn child_that_outlives_the_command_gets_sigterm_once() {
    let server = Server::start(&[]);
    let child = "trap : TERM; (trap 'echo TERM' TERM; echo $$; while :; do sleep 0.02; done) 2>&- &";
    let (mut wrapper, _) =
        Running::holding(server.port, "--kill-after 0.5 k", &format!("{child} until read l; do :; done"));
    wrapper.signal(Signal::SIGTERM);
    assert_eq!(wrapper.line(), "TERM");
    wrapper.finish().assert_is(0, "");
}

#[test]
fn earlier_child_of_the_wrapper_is_not_killed() {
    let server = Server::start(&[]);
    let mut shell = with_default_signals("sh");
    let script = "sleep 60 >&- 2>&- & echo $!; exec $0 lock k -- sh -c 'echo $$; read line'";
    shell.args(["-c", script, env!("CARGO_BIN_EXE_holdfast")]).env("HOLDFAST_URL", url(server.port));
    let mut wrapper = Running::start(&mut shell);
    let [earlier, command] = [(); 2].map(|()| wrapper.line().parse().expect("a process id"));
    send_signal(process_status(command, "PPid") as u32, Signal::SIGKILL);
    wrapper.end().assert_failure(76, "the guard process has ended");
    assert!(state(earlier).is_some());
    send_signal(earlier, Signal::SIGKILL);
}

/// As after `-- sudo`: the wrapper has no permission to signal a process of another user.
#[test]
fn survivor_is_named_and_the_lock_stays() {
    const WITHOUT_RIGHT: [&str; 2] = ["--bounding-set=-kill", "--inh-caps=-kill"];
    let probe = with_default_signals("setpriv").args(WITHOUT_RIGHT).args(["setpriv", "--reuid=65534", "true"]).output();
    if !probe.is_ok_and(|probe| probe.status.success()) {
        // Only root can start such a process.
        return;
    }
    let server = Server::start(&[]);
    let mut wrapper = with_default_signals("setpriv");
    wrapper.args(WITHOUT_RIGHT).args([env!("CARGO_BIN_EXE_holdfast"), "lock", "--url", &url(server.port)]);
    let script = "setpriv --reuid=65534 sh -c 'echo $$; exec sleep 60 >&- 2>&-' & wait";
    let mut wrapper =
        Running::start(wrapper.args(["--ttl", "600", "--kill-after", "0", "k", "--", "sh", "-c", script]));
    let survivor = wrapper.line().parse().expect("a process id");
    wrapper.signal(Signal::SIGTERM);
    let ended = wrapper.end();
    send_signal(survivor, Signal::SIGKILL);
    ended.assert_failure(143, &format!("cannot stop sleep ({survivor}), so the lock is not released"));
    assert!(is_held(&server, "k"));
}
