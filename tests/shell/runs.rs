//! A command that runs under a lock: what it gets, how it ends, and the command line.

use super::{Running, WAITS, client, is_held, lock, run, state, url, wait_for_waiters, with_default_signals};
use crate::harness::{Scratch, Server, command, free_port, wait_for};
use nix::sys::signal::Signal;

#[test]
fn command_gets_input_and_lock_and_its_exit_code_is_returned() {
    let server = Server::start(&[]);
    let script =
        "echo $HOLDFAST_KEY $HOLDFAST_OWNER $HOLDFAST_TOKEN $HOLDFAST_KEY_2; read line; echo $line >&2; exit 3";
    let mut wrapper =
        Running::start(lock(server.port, "订单 --owner-prefix cron", script).env("HOLDFAST_KEY_2", "old"));
    let line = wrapper.line();
    let [key, owner, token] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
    assert!(key == "订单" && owner.starts_with(&format!("cron:{}:", wrapper.child.id())), "{line}");
    assert_eq!(server.connect().ask(&format!("LOCK 订单 {owner} PX 30000 XX")), format!(":{token}"));
    wrapper.write("from the user\n");
    wrapper.end().assert_failure(3, "from the user");
    assert!(!is_held(&server, "订单"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn arguments_reach_the_command_unchanged_and_no_descriptor_leaks() {
    let server = Server::start(&[]);
    run(client(server.port, "lock k -- printf %s| -- --ttl $HOME *").arg("a b")).assert_is(0, "--|--ttl|$HOME|*|a b|");
    for probe in ["ls /proc/self/fd", "grep -E ^Sig(Blk|Ign) /proc/self/status"] {
        let words: Vec<_> = probe.split(' ').collect();
        let direct = run(with_default_signals(words[0]).args(&words[1..]));
        assert_eq!(run(&mut client(server.port, &format!("lock k -- {probe}"))), direct);
    }
    if cfg!(not(feature = "portable")) && std::path::Path::new("/sys/kernel/mm/transparent_hugepage").exists() {
        run(&mut lock(server.port, "k", "grep THP_enabled /proc/self/status")).assert_is(0, "THP_enabled:\t1\n");
    }
}

#[test]
fn command_that_cannot_start_or_is_killed_has_the_exit_code_of_a_shell() {
    let server = Server::start(&[]);
    run(&mut client(server.port, "lock -n k -- no-such-program")).assert_failure(127, "cannot run no-such-program");
    run(&mut client(server.port, "lock -n k -- /dev/null")).assert_failure(126, "Permission denied");
    run(&mut lock(server.port, "-n k", "kill -KILL $$")).assert_is(137, "");
    run(&mut lock(server.port, "-n k", "kill -40 $$")).assert_is(255, "");
    assert!(!is_held(&server, "k"));
}

#[test]
fn busy_lock_is_refused_or_awaited_in_order() {
    let server = Server::start(&[]);
    let (holder, _) = Running::holding(server.port, "k", WAITS);
    for (words, code) in [("-n", 75), ("-w 0", 75), ("-w 0.05", 75), ("-n -E 0", 0), ("--wait=0.05 -E9", 9)] {
        run(&mut lock(server.port, &format!("{words} k"), "echo ran")).assert_is(code, "");
    }
    wait_for_waiters(&server, "k", 0);
    let waiters = [1, 2].map(|count| {
        let waiter = Running::start(&mut lock(server.port, "k", "echo $HOLDFAST_TOKEN"));
        wait_for_waiters(&server, "k", count);
        waiter
    });
    holder.finish().assert_is(0, "");
    let [first, second] = waiters.map(|waiter| waiter.end().output.trim().parse::<u64>().expect("a token"));
    assert!(first < second);
}

#[test]
fn lease_is_renewed_also_after_the_connection_has_closed() {
    let server = Server::start(&[]);
    let (wrapper, _) = Running::holding(server.port, "--ttl 3 --kill-after 0 k", WAITS);
    assert_eq!(server.connect().ask("CLIENT KILL TYPE normal").chars().next(), Some(':'));
    std::thread::sleep(std::time::Duration::from_millis(3100));
    assert!(is_held(&server, "k"));
    wrapper.finish().assert_is(0, "");
}

#[test]
fn hold_at_least_keeps_the_lock_after_a_short_command() {
    let server = Server::start(&[]);
    run(&mut lock(server.port, "--hold-at-least 600 k", "exit 1")).assert_is(1, "");
    let left_ms: u64 = server.connect().ask("PTTL k")[1..].parse().expect("a lease");
    assert!((500_000..=600_000).contains(&left_ms), "{left_ms}");
    run(&mut lock(server.port, "--hold-at-least 0.01 other", "sleep 0.02")).assert_is(0, "");
    assert!(!is_held(&server, "other"));
}

#[test]
fn end_of_hold_at_least_is_a_release_unless_a_renewal_follows() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for words in ["job:a", "-s job:b", "job:c job:d"] {
        run(&mut lock(server.port, &format!("--hold-at-least 1s {words}"), "true")).assert_is(0, "");
    }
    for options in ["PX 60000", "PX 60000 XX FINAL", "PX 1 XX"] {
        assert!(client.ask(&format!("LOCK renewed me {options}")).starts_with(':'));
    }
    for options in ["PX 9 FINAL", "SESSION XX FINAL", "XX FINAL PX 9"] {
        assert_eq!(client.ask(&format!("LOCK renewed me {options}")), "-ERR syntax error");
    }
    wait_for("a lock stays", || client.ask("EXISTS job:a job:b job:c job:d renewed") == ":0");
    let history = client.ask("LOCKS HISTORY MATCH job:*");
    assert_eq!((history.matches("\"end\"").count(), history.matches("released").count()), (4, 4), "{history}");
    assert!(client.ask("LOCKS HISTORY MATCH renewed").contains("expired"));
}

#[test]
fn signals_reach_the_whole_group_and_the_lock_stays() {
    let server = Server::start(&[]);
    let traps = "for s in TERM INT HUP QUIT USR1 USR2; do trap \"echo $s\" $s; done";
    let script = format!("trap : TERM INT HUP QUIT USR1 USR2; ({traps}; echo $$; until read line; do :; done)");
    let (mut wrapper, _) = Running::holding(server.port, "k", &script);
    for name in ["TERM", "HUP", "USR1", "USR2", "INT", "QUIT"] {
        wrapper.signal(format!("SIG{name}").parse().expect("a signal"));
        assert_eq!(wrapper.line(), name);
    }
    assert!(is_held(&server, "k"));
    wrapper.finish().assert_is(0, "");
    let (wrapper, _) = Running::holding(server.port, "k", WAITS);
    wrapper.signal(Signal::SIGTERM);
    wrapper.end().assert_is(143, "");
    assert!(!is_held(&server, "k"));
}

#[test]
#[cfg_attr(all(target_os = "linux", feature = "portable"), ignore = "needs the signals of macOS")]
fn signal_during_the_wait_ends_it_unless_it_is_ignored() {
    let server = Server::start(&[]);
    let (holder, _) = Running::holding(server.port, "k", WAITS);
    let waiter = Running::start(&mut lock(server.port, "k", "echo ran"));
    wait_for_waiters(&server, "k", 1);
    waiter.signal(Signal::SIGHUP);
    waiter.end().assert_is(129, "");
    wait_for_waiters(&server, "k", 0);
    let mut nohup = with_default_signals("nohup");
    nohup.args([env!("CARGO_BIN_EXE_holdfast"), "lock", "--url", &url(server.port), "k", "--"]);
    let waiter = Running::start(nohup.args(["sh", "-c", "kill -HUP $$; echo ran"]));
    wait_for_waiters(&server, "k", 1);
    waiter.signal(Signal::SIGHUP);
    holder.finish().assert_is(0, "");
    waiter.end().assert_is(0, "ran\n");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn rest_of_the_group_ends_before_the_lock_is_released() {
    let server = Server::start(&[]);
    let script = "trap '' TERM; sleep 60 & echo $!; read line";
    let (mut wrapper, stubborn) = Running::holding(server.port, "--kill-after 0.3 k", script);
    wrapper.write("\n");
    wait_for("the lock stays", || !is_held(&server, "k"));
    assert_eq!(state(stubborn), None);
    wrapper.end().assert_failure(0, &format!("sleep ({stubborn})"));
}

#[test]
fn wrong_usage_has_the_exit_code_64() {
    let server = Server::start(&[]);
    assert_eq!(server.connect().ask("RPUSH list a"), ":1");
    for (words, message) in [
        ("lock", "<KEY>"),
        ("lock k echo", "<COMMAND>"),
        ("lock -- echo", "<KEY>"),
        ("lock k k -- echo", "given twice"),
        ("lock --bogus k -- echo", "--bogus"),
        ("lock -w nan k -- echo", "number of seconds"),
        ("lock --ttl 1e30 k -- echo", "number of seconds"),
        ("lock --ttl 0 k -- echo", "at least 0.1"),
        ("lock --ttl 3 --kill-after 1.1 k -- echo", "a third"),
        ("lock --limit 0 k -- echo", "--limit"),
        ("lock -E 256 k -- echo", "256"),
        ("lock --url http://127.0.0.1 k -- echo", "invalid URL"),
        ("lock --cacert ca.crt k -- echo", "rediss://"),
        ("lock --cert client.crt k -- echo", "--key"),
        ("lock list -- echo", "WRONGTYPE"),
        ("locks --count 501", "--count"),
        ("lock-guard -- echo", "only `holdfast lock`"),
    ] {
        run(&mut client(server.port, words)).assert_failure(64, message);
    }
    run(client(server.port, "lock").args(["", "--", "echo"])).assert_failure(64, "a key is empty");
}

#[test]
fn help_names_the_subcommands_and_shows_no_password() {
    let help = run(command().arg("--help")).output;
    assert!(help.contains("holdfast lock [OPTIONS] KEY") && help.contains("holdfast locks [OPTIONS]"), "{help}");
    for (subcommand, flag) in [("lock", "--hold-at-least"), ("locks", "--json")] {
        let help = run(command().args([subcommand, "--help"]).env("HOLDFAST_URL", "redis://:secret@127.0.0.1"));
        assert!(help.code == 0 && help.output.contains(flag) && !help.output.contains("secret"), "{help:?}");
    }
}

#[test]
fn file_with_the_name_of_a_subcommand_is_a_config_file_only_as_a_path() {
    let dir = Scratch::new("shell-config");
    for name in ["./lock", "./locks", "./help", "lokcs"] {
        let port = free_port();
        std::fs::write(dir.path().join(name), format!("port {port}\nbind 127.0.0.1\nmaxclients 77\nsave ''\n"))
            .expect("a file");
        let server = Server::spawn(port, command().arg(name).current_dir(dir.path()));
        assert!(server.connect().ask("CONFIG GET maxclients").contains("77"));
        run(lock(port, "k", "echo ran").current_dir(dir.path())).assert_is(0, "ran\n");
        run(client(port, "locks --json").current_dir(dir.path())).assert_is(0, "[]\n");
    }

    for (name, code) in [("help", 0), ("lock", 64)] {
        let ended = run(client(free_port(), name).current_dir(dir.path()));
        assert!(ended.code == code && format!("{}{}", ended.output, ended.errors).contains("Usage"), "{ended:?}");
    }
}
