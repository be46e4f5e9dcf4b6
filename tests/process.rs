//! The process of the server: its title, signals, service manager, open files.

use crate::harness::{
    Connection, IN_MEMORY, Scratch, Server, command, free_port, logged_command, process_status, send_signal, wait_for,
};
use nix::sys::signal::Signal;
use nix::sys::stat::Mode;
use nix::unistd::{Pid, getsid, mkfifo};
use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::time::{Duration, Instant};

const SOON: Duration = Duration::from_secs(20);

fn title(server: &Server) -> String {
    let bytes = std::fs::read(format!("/proc/{}/cmdline", server.pid())).expect("it runs");
    String::from_utf8(bytes).expect("text").trim_end_matches('\0').to_owned()
}

#[test]
#[cfg_attr(any(not(target_os = "linux"), feature = "portable"), ignore = "needs the code for Linux")]
fn title_follows_its_template() {
    let server = Server::start(&[]);
    let mut a = server.connect();
    let port = server.port;
    assert!(title(&server).ends_with(&format!("/holdfast *:{port}")), "{}", title(&server));
    let long = "long ".repeat(200);
    assert_eq!(a.ask(&format!("CONFIG SET proc-title-template \"{long}{{port}}\"")), "+OK");
    assert_eq!(title(&server), format!("{long}{port}"));
    assert_eq!(a.ask("CONFIG SET proc-title-template \"{config-file} x\""), "+OK");
    assert_eq!(title(&server), "- x");
    let plain = Server::start(&["--set-proc-title", "no"]);
    assert!(title(&plain).contains("--set-proc-title"));
}

/// Starts a server, calls `before`, sends SIGABRT and returns the log.
fn log_after_sigabrt(name: &str, before: impl FnOnce(&Server)) -> String {
    let dir = Scratch::new(name);
    let mut server = Server::start(&["--dir", dir.text(), "--logfile", "log"]);
    before(&server);
    send_signal(server.pid(), Signal::SIGABRT);
    let status = server.crash_within(SOON).expect("it ends");
    assert_eq!(status.signal(), Some(Signal::SIGABRT as i32));
    std::fs::read_to_string(dir.path().join("log")).expect("a log")
}

#[test]
fn sigabrt_writes_a_report_into_the_log() {
    let log = log_after_sigabrt("abort", |server| assert_eq!(server.connect().ask("CLIENT SETNAME witness"), "+OK"));
    let threads = if cfg!(all(target_os = "linux", not(feature = "portable"))) { "reporter: " } else { "THREADS" };
    for word in ["crashed by signal: 6", "STACK TRACE", threads, "connected_clients:"] {
        assert!(log.contains(word), "{word} in {log}");
    }
}

#[test]
fn sigabrt_ends_a_server_with_an_endless_script() {
    let log = log_after_sigabrt("hang", start_endless_script);
    assert!(log.contains("a command or script does not end"), "{log}");
}

fn start_endless_script(server: &Server) {
    let mut a = server.connect();
    assert_eq!(a.ask("PING"), "+PONG", "the server has started");
    a.send("EVAL \"while true do end\" 0");
    // The script runs when another client gets no reply.
    let mut b = server.connect();
    let start = Instant::now();
    while b.ask_within("PING", Duration::from_millis(200)).is_some() {
        assert!(start.elapsed() < SOON, "the script does not run");
    }
}

#[test]
fn shutdown_nosave_ends_a_server_whose_sigterm_waits_for_a_script() {
    let dir = Scratch::new("nosave");
    let mut server = Server::start(&["--dir", dir.text(), "--save", "100 1", "--busy-reply-threshold", "1000"]);
    start_endless_script(&server);
    send_signal(server.pid(), Signal::SIGTERM);
    assert_eq!(server.end_within(Duration::from_secs(2)), None);
    server.connect().send("SHUTDOWN NOSAVE");
    assert!(server.end_within(SOON).expect("it ends").success());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn sigterm_ends_an_endless_script_if_no_thread_can_start() {
    let mut server = Server::start(&["--busy-reply-threshold", "1000"]);
    start_endless_script(&server);
    let size_kb = process_status(server.pid(), "VmSize");
    // The stack of a thread takes 16 MB.
    let args = [format!("--pid={}", server.pid()), format!("--as={}", (size_kb + 8000) * 1024)];
    assert!(std::process::Command::new("prlimit").args(args).status().expect("util-linux").success());
    send_signal(server.pid(), Signal::SIGTERM);
    assert!(server.end_within(SOON).expect("it ends").success());
}

#[test]
fn signals_for_other_purposes_do_not_end_the_server() {
    let server = Server::start(&[]);
    for signal in [Signal::SIGHUP, Signal::SIGUSR1, Signal::SIGUSR2, Signal::SIGALRM] {
        send_signal(server.pid(), signal);
        assert_eq!(server.connect().ask("PING"), "+PONG");
    }
}

/// Starts a server with limits of its shell: `ulimit` and its arguments.
fn start_with_limits(limits: &str, args: &[&str]) -> Server {
    let port = free_port();
    let shell = format!("{limits} && exec \"$0\" --port {port} \"$@\"");
    let mut command = logged_command("sh");
    command.arg("-c").arg(shell).arg(env!("CARGO_BIN_EXE_holdfast")).args(IN_MEMORY).args(args);
    Server::spawn(port, &mut command)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn log_has_files_left_when_maxclients_is_reached() {
    let dir = Scratch::new("open-files");
    let args = ["--dir", dir.text(), "--appendonly", "yes", "--io-threads", "8", "--maxclients", "50"];
    let server = start_with_limits("ulimit -S -n 64", &args);
    let mut client = server.connect();
    let start = Instant::now();
    let mut crowd = Vec::new();
    while !client.ask("INFO clients").contains("connected_clients:50") {
        assert!(start.elapsed() < SOON, "there are not enough clients");
        crowd.push(server.connect());
    }
    assert_eq!(client.ask("SAVE"), "+OK");
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", server.pid())).expect("it runs");
    let files = limits.lines().find_map(|line| line.strip_prefix("Max open files")?.split_whitespace().next());
    assert!(files.and_then(|files| files.parse::<u32>().ok()) > Some(200), "{limits}");
}

#[test]
fn maxclients_leaves_files_for_http() {
    let maxclients = |http_port: u16| {
        // Not even root may open so many files.
        let args = ["--maxclients", "4000000000", "--http-port", &http_port.to_string()];
        let server = start_with_limits("ulimit -n 256", &args);
        server.connect().ask("CONFIG SET maxclients 192");
        server.connect().ask("CONFIG GET maxclients")
    };
    assert_eq!(maxclients(0), r#"["maxclients", "192"]"#);
    assert_eq!(maxclients(free_port()), r#"["maxclients", "96"]"#);
}

/// The kernel sends a signal that ends most programs.
#[test]
fn files_of_limited_size_do_not_end_the_server() {
    let dir = Scratch::new("file-size");
    // `ulimit` counts blocks of 512 bytes: 20 MB, less than the log wants to reserve.
    let args = ["--dir", dir.text(), "--appendonly", "yes", "--rdbcompression", "no"];
    let server = start_with_limits("ulimit -f 40000", &args);
    let mut client = server.connect();
    assert_eq!(client.ask("SET lock token PX 600000"), "+OK");
    let value = "x".repeat(1_000_000);
    (0..30).for_each(|n| assert_eq!(client.ask(&format!("SET k{n} {value}")), "+OK"));
    assert_eq!(client.ask("SAVE"), "-ERR");
    assert_eq!(client.ask("DELIFEQ lock token"), ":1");
}

#[test]
fn log_continues_after_a_restart_with_a_size_limit_below_its_files() {
    let set = format!("SET key {}", "x".repeat(1_000_000));
    // The log ends before or after the limit of 20 MB, without or with a prepared file.
    for earlier_mb in [1, 18, 25] {
        let dir = Scratch::new("lower-limit");
        let args = ["--dir", dir.text(), "--appendonly", "yes"];
        for (limit, megabytes) in [("unlimited", earlier_mb), ("40000", 25)] {
            let server = start_with_limits(&format!("ulimit -f {limit}"), &args);
            let mut client = server.connect();
            (0..megabytes).for_each(|_| assert_eq!(client.ask(&set), "+OK"));
            client.ask("INCR runs");
        }
        assert_eq!(Server::start(&args).connect().ask("INCR runs"), ":3");
    }
}

const SET_TOO_LARGE: &str = "EVAL \"return redis.call('set', 'large', ('x'):rep(4e7))\" 0";

/// No estimate of the engine knows the limit for the size of a file.
#[test]
fn locks_are_renewed_after_a_change_that_the_log_cannot_take() {
    let dir = Scratch::new("unwritten");
    let args = ["--dir", dir.text(), "--appendonly", "yes", "--enable-debug-command", "yes"];
    assert_eq!(Server::start(&args).connect().ask("SET lock A NX PX 60000"), "+OK");
    for next in ["PING", "DEBUG LOADAOF", "BGREWRITEAOF", "QUIT"] {
        let server = start_with_limits("ulimit -f 70000", &args);
        let mut writer = server.connect();
        writer.send_raw(format!("{SET_TOO_LARGE}\r\n{next}\r\n").as_bytes());
        assert_eq!(writer.reply_within(SOON), None, "{next}");
        assert!(writer.is_closed_within(SOON), "{next}");
        let mut client = server.connect();
        assert_eq!(client.ask("SET lock A IFEQ A PX 60000"), "+OK");
        assert_eq!(client.ask("EXISTS large"), ":0");
        for repeated in [SET_TOO_LARGE, "SORT list BY key:*"] {
            assert!(client.ask(repeated).starts_with("-MISCONF"), "{repeated} may cause another loss");
        }
    }
}

#[test]
fn shutdown_fails_and_sends_no_reply_if_the_log_cannot_take_its_last_entries() {
    let dir = Scratch::new("unwritten-at-end");
    // If the log reports the loss before SHUTDOWN runs, the server only closes the connection.
    let status = (0..60).find_map(|_| {
        let mut server = start_with_limits("ulimit -f 70000", &["--dir", dir.text(), "--appendonly", "yes"]);
        let mut writer = server.connect();
        writer.send_raw(format!("{SET_TOO_LARGE}\r\nSHUTDOWN\r\n").as_bytes());
        assert_eq!(writer.reply_within(SOON), None);
        assert!(writer.is_closed_within(SOON));
        server.end_within(Duration::from_secs(1))
    });
    assert_eq!(status.and_then(|status| status.code()), Some(1));
}

#[test]
fn daemonize_fails_in_the_foreground_if_the_port_is_in_use() {
    let server = Server::start(&[]);
    let port = server.port.to_string();
    let output =
        command().args(["--port", &port, "--daemonize", "yes"]).args(IN_MEMORY).stderr(Stdio::piped()).output();
    let output = output.expect("it ends");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && text.contains("Address already in use"), "{text}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn server_in_the_background_leaves_the_session_and_streams_of_its_parent() {
    let (dir, port) = (Scratch::new("background"), free_port());
    let args = ["--port", &port.to_string(), "--daemonize", "yes", "--dir", dir.text(), "--pidfile", "pid"];
    // Returns only when no process has the pipes any more.
    let output = command().args(args).stdout(Stdio::piped()).stderr(Stdio::piped()).output().expect("it ends");
    assert!(output.status.success(), "{output:?}");
    let pid_file = dir.path().join("pid");
    let read_pid = || std::fs::read_to_string(&pid_file).ok()?.strip_suffix('\n')?.parse::<i32>().ok();
    wait_for("the pid file", || read_pid().is_some());
    let pid = read_pid().expect("a pid");
    let links = ["cwd", "fd/0", "fd/1", "fd/2"].map(|name| std::fs::read_link(format!("/proc/{pid}/{name}")).ok());
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let session = getsid(Some(Pid::from_raw(pid)));
    // Before the assertions, so that a failure leaves no server. A server that starts ignores closed connections.
    let mut client = Connection::to(port);
    client.send("SHUTDOWN NOSAVE");
    wait_for("the removal of the pid file", || !pid_file.exists());
    let null = || Some("/dev/null".into());
    assert_eq!(links, [dir.path().canonicalize().ok(), null(), null(), null()]);
    assert!(status.contains("Umask:\t0027\n"), "{status}");
    assert_ne!(session.expect("it ran"), getsid(None).expect("a session"));
}

/// Otherwise the kernel blocks all threads that accept clients each time it doubles the table.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn table_of_open_files_has_its_final_size_after_the_start() {
    let server = Server::start(&["--maxclients", "3000"]);
    let size = process_status(server.pid(), "FDSize");
    assert!(size > 3000, "{size}");
}

/// Receives the next notification, as a service manager does.
fn next_state(socket: &UnixDatagram) -> String {
    socket.set_read_timeout(Some(SOON)).expect("an option");
    let mut buf = [0; 1000];
    let count = socket.recv(&mut buf).expect("a notification");
    String::from_utf8_lossy(&buf[..count]).into_owned()
}

#[test]
fn systemd_is_notified_of_start_and_stop() {
    let dir = Scratch::new("notify");
    let path = dir.path().join("socket");
    let (socket, port) = (UnixDatagram::bind(&path).expect("a free address"), free_port());
    // Under a service manager the server must ignore `daemonize`.
    let args = ["--port", &port.to_string(), "--daemonize", "yes", "--dir", dir.text()];
    let mut server = Server::spawn(port, command().env("NOTIFY_SOCKET", &path).args(args));
    assert_eq!(next_state(&socket), "STATUS=Loading the data\n");
    assert!(next_state(&socket).starts_with("READY=1\n"));
    assert!(server.connect().ask("INFO server").contains("process_supervised:systemd"));
    send_signal(server.pid(), Signal::SIGTERM);
    assert_eq!(next_state(&socket), "STOPPING=1\n");
    assert!(server.end_within(SOON).expect("it ends").success());
}

#[test]
fn sample_unit_and_config_file_agree() {
    let (unit, config) =
        (include_str!("../docs/deploy/holdfast.service"), include_str!("../docs/deploy/holdfast.conf"));
    let value = |text: &'static str, name| text.lines().find_map(|line| line.strip_prefix(name)).expect(name);
    let data = format!("/var/lib/{}", value(unit, "StateDirectory="));
    assert_eq!(value(config, "dir "), data);
    let files: u32 = value(unit, "LimitNOFILE=").parse().expect("a number");
    let clients: u32 = value(config, "maxclients ").parse().expect("a number");
    // A follower needs two files for each client.
    assert!(files > 2 * clients + 1000);
    let dir = Scratch::new("sample");
    let path = dir.path().join("holdfast.conf");
    std::fs::write(&path, config.replace(&data, dir.text())).expect("written");
    let port = free_port();
    let server = Server::start_at(port, &[&path.display().to_string(), "--port", &port.to_string()]);
    assert_eq!(server.connect().ask("CONFIG GET appendonly"), "[\"appendonly\", \"yes\"]");
}

/// Starts a server that is not ready until the test has read the returned file.
fn start_slowly(dir: &Scratch, options: &[&str]) -> (Server, String) {
    let pid_file = format!("{}/pid", dir.text());
    // The server writes this file after it has opened its sockets.
    mkfifo(pid_file.as_str(), Mode::S_IRWXU).expect("a named pipe");
    (Server::start(&[&["--pidfile", &pid_file], options].concat()), pid_file)
}

#[test]
fn more_clients_than_the_backlog_can_connect_during_the_start() {
    let dir = Scratch::new("early-clients");
    let (server, pid_file) = start_slowly(&dir, &["--tcp-backlog", "2", "--maxclients", "8"]);
    let connect = || {
        // Otherwise the kernel would repeat an attempt after a second.
        std::thread::sleep(Duration::from_millis(20));
        TcpStream::connect_timeout(&([127, 0, 0, 1], server.port).into(), SOON).expect("the server accepts it")
    };
    // Clients that have left do not count for `maxclients`.
    (0..8).for_each(|_| connect().shutdown(Shutdown::Both).expect("a socket"));
    let waiting = [(); 8].map(|()| connect());
    assert_eq!(std::io::read_to_string(connect()).expect("an error"), "-ERR max number of clients reached\r\n");
    std::fs::read(&pid_file).expect("the pid");
    for mut client in waiting {
        client.write_all(b"QUIT\r\n").expect("a socket");
        assert_eq!(std::io::read_to_string(client).expect("a reply"), "+OK\r\n");
    }
}

#[test]
fn requests_that_clients_give_up_during_the_start_do_not_run() {
    let dir = Scratch::new("given-up");
    let socket = format!("{}/socket", dir.text());
    let (server, pid_file) = start_slowly(&dir, &["--unixsocket", &socket]);
    let deadline = Instant::now() + SOON;
    while UnixStream::connect(&socket).is_err() {
        assert!(Instant::now() < deadline, "the server does not listen");
    }
    let [mut closed, mut half_closed, mut waiting] = [(); 3].map(|()| server.connect());
    let [mut unix_closed, mut unix_waiting] = [(); 2].map(|()| UnixStream::connect(&socket).expect("it listens"));
    [&mut closed, &mut half_closed, &mut waiting].into_iter().for_each(|client| client.send("INCR count"));
    unix_closed.write_all(b"INCR count\r\n").expect("a socket");
    unix_waiting.write_all(b"INCR other\r\nQUIT\r\n").expect("a socket");
    half_closed.socket.shutdown(Shutdown::Write).expect("a socket");
    // Not with `drop`: a process that another test starts has copies of the sockets for a moment.
    closed.socket.shutdown(Shutdown::Both).and(unix_closed.shutdown(Shutdown::Both)).expect("sockets");

    std::fs::read(&pid_file).expect("the pid");
    assert_eq!(waiting.reply_within(SOON).as_deref(), Some(":1"));
    assert_eq!(half_closed.reply_within(SOON).as_deref(), Some("-LOADING Redis is loading the dataset in memory"));
    assert_eq!(std::io::read_to_string(unix_waiting).expect("the replies"), ":1\r\n+OK\r\n");
    assert_eq!(waiting.ask("GET count"), "\"1\"");
}

#[test]
fn background_save_on_a_disk_that_hangs_delays_no_client() {
    let dir = Scratch::new("hanging-save");
    let server = Server::start(&["--dir", dir.text()]);
    // Opening it takes forever.
    mkfifo(&dir.path().join(format!("temp-{}-1.rdb", server.pid())), Mode::S_IRWXU).expect("a named pipe");
    let mut client = server.connect();
    assert_eq!(client.ask_within("BGSAVE", SOON).as_deref(), Some("+Background saving started"));
    assert!(client.ask("INFO persistence").contains("rdb_bgsave_in_progress:1"));
}

#[test]
fn client_that_has_not_logged_in_gets_short_turns() {
    let server = Server::start(&["--requirepass", "secret"]);
    let floods = ["\n".repeat(100), "RESET\n".repeat(100), ("a".repeat(4000) + "\n").repeat(4)];
    // Each flood has its own lock, because the requests of the previous stranger may still run.
    for (lock, requests) in floods.into_iter().enumerate() {
        let [mut stranger, mut holder] = [(); 2].map(|()| server.connect());
        assert!(stranger.ask("PING").starts_with("-NOAUTH"));
        assert_eq!(holder.ask("AUTH secret"), "+OK");
        // So that the server finds the requests of both, those of the stranger first.
        send_signal(server.pid(), Signal::SIGSTOP);
        std::thread::sleep(Duration::from_millis(100));
        stranger.send_raw(format!("{requests}AUTH secret\nSET {lock} stranger NX\n").as_bytes());
        holder.send(&format!("SET {lock} holder NX"));
        send_signal(server.pid(), Signal::SIGCONT);
        assert_eq!(holder.reply(), "+OK");
    }
    let mut stranger = server.connect();
    stranger.send_raw(&[b'a'; 16 * 1024 + 1]);
    assert_eq!(stranger.reply(), "-ERR Protocol error: too big inline request");
}

#[test]
fn library_with_deep_calls_is_loaded_with_a_small_stack() {
    let dir = Scratch::new("small-stack");
    let start = || start_with_limits("ulimit -s 512", &["--dir", dir.text(), "--appendonly", "yes"]);
    let library = "#!lua name=deep\\n\
                   local function f(n) if n > 0 then ('a'):gsub('.', function() f(n - 1) end) end end \
                   f(190) redis.register_function('one', function() return 1 end)";
    assert_eq!(start().connect().ask(&format!("FUNCTION LOAD \"{library}\"")), "\"deep\"");
    assert_eq!(start().connect().ask("FCALL one 0"), ":1");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn lock_is_renewed_after_a_large_write_without_free_descriptors() {
    let dir = Scratch::new("no-descriptors");
    let options = ["--dir", dir.text(), "--appendonly", "yes"];
    let server = Server::start(&options);
    let mut client = server.connect();
    assert_eq!(client.ask("SET lock a PX 90000"), "+OK");
    let args = ["--pid", &server.pid().to_string(), "--nofile=3"];
    assert!(std::process::Command::new("prlimit").args(args).status().expect("util-linux").success());
    client.send_raw(&redis::cmd("SET").arg("large").arg(vec![b'x'; 40 << 20]).get_packed_command());
    assert_eq!(client.reply_within(Duration::from_secs(60)).as_deref(), Some("+OK"));
    assert_eq!(client.ask("SET lock b IFEQ a PX 90000"), "+OK");
    drop(server);
    assert_eq!(Server::start(&options).connect().ask("GET lock"), "\"b\"");
}
