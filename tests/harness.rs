//! Starts the binary under test and sends requests to it.

use crate::text;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use socket2::{Domain, Socket, Type};
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// The options of a server that writes no file by itself, and so needs no directory of its own.
pub(crate) const IN_MEMORY: [&str; 2] = ["--save", ""];

/// A running server. Dropping it kills the process, and fails the test if the server has crashed.
pub(crate) struct Server {
    child: Child,
    /// Whether the test has got the exit status.
    is_end_known: bool,
    /// The TCP port on 127.0.0.1.
    pub port: u16,
}

impl Server {
    /// Starts a server on a free port, and waits until it listens. It keeps its data in memory, unless `args` say
    /// otherwise.
    pub(crate) fn start(args: &[&str]) -> Self {
        Self::with_defaults(&[&IN_MEMORY, args].concat())
    }

    /// Like [`Server::start`], with the persistence that a user gets. `args` must name a `--dir`.
    pub(crate) fn with_defaults(args: &[&str]) -> Self {
        let port = free_port();
        Self::start_at(port, &[&["--port", &port.to_string()], args].concat())
    }

    /// Starts a server with only these arguments and waits until something listens on `port`.
    pub(crate) fn start_at(port: u16, args: &[&str]) -> Self {
        Self::spawn(port, command().args(args))
    }

    /// Starts a server with `command` and waits until something listens on `port`.
    pub(crate) fn spawn(port: u16, command: &mut Command) -> Self {
        let server = Self::launch(port, command);
        wait_for_listener(port);
        server
    }

    /// Starts a server with `command`, and does not wait: it may end before it listens.
    pub(crate) fn launch(port: u16, command: &mut Command) -> Self {
        Self { child: command.spawn().expect("the binary starts"), is_end_known: false, port }
    }

    /// A raw connection.
    pub(crate) fn connect(&self) -> Connection {
        Connection::to(self.port)
    }

    /// A client of the redis crate.
    pub(crate) fn client(&self) -> redis::Connection {
        let client = redis::Client::open(format!("redis://127.0.0.1:{}/", self.port)).expect("a good address");
        client.get_connection().expect("the server accepts")
    }

    /// The exit status of the server; `None` if it still runs after `wait`. A crash fails the test.
    pub(crate) fn end_within(&mut self, wait: Duration) -> Option<ExitStatus> {
        self.crash_within(wait).inspect(|status| assert!(!is_crash(*status), "the server has crashed: {status}"))
    }

    /// Like [`Server::end_within`], for a test that makes the server crash.
    pub(crate) fn crash_within(&mut self, wait: Duration) -> Option<ExitStatus> {
        let deadline = Instant::now() + wait;
        loop {
            let status = self.child.try_wait().expect("a child process");
            if status.is_some() || Instant::now() > deadline {
                self.is_end_known = status.is_some();
                return status;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Standard output of a server that was started with a pipe for it.
    pub(crate) fn take_output(&mut self) -> std::process::ChildStdout {
        self.child.stdout.take().expect("a pipe")
    }

    /// Resident memory of the server in bytes.
    pub(crate) fn resident_bytes(&self) -> u64 {
        process_status(self.pid(), "VmRSS") * 1024
    }

    /// The server's process id.
    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Fails if the process has ended.
        let _ = self.child.kill();
        let status = self.child.wait().expect("a child process");

        // The other nodes of a cluster hide a dead one, so the test itself may not have noticed.
        if !self.is_end_known && !std::thread::panicking() {
            assert!(!is_crash(status), "the server has crashed: {status}");
        }
    }
}

/// Whether the process has panicked, or has got a signal that only a defect causes.
fn is_crash(status: ExitStatus) -> bool {
    const PANIC_CODE: i32 = 101;
    let signals = [Signal::SIGABRT, Signal::SIGBUS, Signal::SIGFPE, Signal::SIGILL, Signal::SIGSEGV];
    status.code() == Some(PANIC_CODE) || signals.iter().any(|signal| status.signal() == Some(*signal as i32))
}

/// A temporary directory. Dropping it removes the directory.
pub(crate) struct Scratch(PathBuf);

impl Scratch {
    /// Each test must use another `name`.
    pub(crate) fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("holdfast-test-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&path).expect("a directory");
        Self(path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// The path as an argument.
    pub(crate) fn text(&self) -> &str {
        self.0.to_str().expect("a temporary directory with a plain name")
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if std::thread::panicking() {
            show_log_files(&self.0);
        }
        // After an error the temporary directory stays.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// The binary, without input. A test that fails shows its output.
pub(crate) fn command() -> Command {
    logged_command(env!("CARGO_BIN_EXE_holdfast"))
}

/// Like [`command`], for a program that starts the binary. Each line begins with a number for this command.
pub(crate) fn logged_command(program: &str) -> Command {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let (reader, writer) = std::io::pipe().expect("a pipe");
    std::thread::spawn(move || show_log(&format!("process {number}"), reader));
    let mut command = Command::new(program);
    command.stdin(Stdio::null()).stdout(writer.try_clone().expect("a descriptor")).stderr(writer);
    // A server reads the data in its working directory, and those of a developer's `cargo run` are in the source tree.
    command.current_dir(env!("CARGO_TARGET_TMPDIR"));
    command
}

#[expect(clippy::print_stdout, reason = "the test runner captures this for each test, and shows it after a failure")]
fn show_log(title: &str, log: impl Read) {
    for line in BufReader::new(log).split(b'\n').map_while(Result::ok) {
        println!("[{title}] {}", String::from_utf8_lossy(&line));
    }
}

/// Shows the files below `dir` that tests name in `--logfile`.
fn show_log_files(dir: &Path) {
    for path in std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() && !path.is_symlink() {
            show_log_files(&path);
        } else if (path.ends_with("log") || path.ends_with("server.log")) && path.is_file() {
            show_log(&path.to_string_lossy(), std::fs::read(&path).unwrap_or_default().as_slice());
        }
    }
}

/// Waits until something listens on `port`. A server opens its ports one after the other.
pub(crate) fn wait_for_listener(port: u16) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while TcpStream::connect(("127.0.0.1", port)).is_err() {
        assert!(Instant::now() < deadline, "the server does not listen");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// A free port that no other test gets while this process runs. The number is below those that the system assigns to
/// outgoing connections.
pub(crate) fn free_port() -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    /// A UDP socket reserves the number for its process and leaves the TCP port to the server under test.
    static RESERVED: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
    loop {
        let next = std::process::id().wrapping_mul(61).wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed));
        let port = 20_000 + u16::try_from(next % 12_000).expect("it is small");
        let Ok(reservation) = UdpSocket::bind(("127.0.0.1", port)) else { continue };
        // It does not listen: a process that another thread starts has the socket for a moment, and would seem to be
        // the server.
        let probe = tcp_socket();
        probe.set_reuse_address(true).expect("an option");
        if probe.bind(&SocketAddr::from(([0; 4], port)).into()).is_ok() {
            RESERVED.lock().expect("no test panics here").push(reservation);
            return port;
        }
    }
}

pub(crate) fn tcp_socket() -> Socket {
    Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket")
}

/// A socket, or TLS on a socket.
pub(crate) trait Stream: Read + Write + Send {}

impl<S: Read + Write + Send> Stream for S {}

/// A connection whose requests and replies are written as text.
pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    /// The socket of `stream`.
    pub socket: TcpStream,
    bytes: Vec<u8>,
}

impl Connection {
    /// Connects to a port of this machine.
    pub(crate) fn to(port: u16) -> Self {
        Self::plain(TcpStream::connect(("127.0.0.1", port)).expect("the server accepts"))
    }

    /// A connection for a client that does not read. With a buffer that can grow, Linux scales the window in steps of a
    /// kilobyte, and shorter replies never close it. The buffer then overflows, and the sending side stalls too.
    pub(crate) fn with_small_buffer(port: u16) -> Self {
        let socket = tcp_socket();
        socket.set_recv_buffer_size(16 << 10).expect("an option");
        socket.connect(&SocketAddr::from(([127, 0, 0, 1], port)).into()).expect("the server accepts");
        Self::plain(socket.into())
    }

    fn plain(stream: TcpStream) -> Self {
        stream.set_nodelay(true).expect("an option");
        let socket = stream.try_clone().expect("a descriptor");
        Self::through(Box::new(stream), socket)
    }

    /// A connection over `stream`, which uses `socket`.
    pub(crate) fn through(stream: Box<dyn Stream>, socket: TcpStream) -> Self {
        Self { stream, socket, bytes: Vec::new() }
    }

    /// Sends bytes unchanged.
    pub(crate) fn send_raw(&mut self, bytes: &[u8]) {
        assert!(self.try_send_raw(bytes), "the server reads");
    }

    /// Sends bytes unchanged. Returns false if the server has closed the connection.
    pub(crate) fn try_send_raw(&mut self, bytes: &[u8]) -> bool {
        self.stream.write_all(bytes).and_then(|()| self.stream.flush()).is_ok()
    }

    /// Sends one request. Its words are quoted as in redis-cli.
    pub(crate) fn send(&mut self, request: &str) {
        self.send_raw(&encode(request));
    }

    /// The next reply or message as text; `None` after a time-out or if the server has closed the connection.
    pub(crate) fn reply_within(&mut self, wait: Duration) -> Option<String> {
        let deadline = Instant::now() + wait;
        loop {
            if let Some((text, used)) = text::read(&self.bytes) {
                self.bytes.drain(..used);
                return Some(text);
            }
            let left = deadline.checked_duration_since(Instant::now())?.max(Duration::from_millis(1));
            self.socket.set_read_timeout(Some(left)).expect("an option");
            let mut buf = [0; 65536];
            match self.stream.read(&mut buf) {
                Ok(0) => return None,
                Ok(count) => self.bytes.extend_from_slice(&buf[..count]),
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                // A reset, or an alert of TLS.
                Err(_) => return None,
            }
        }
    }

    /// The next reply or message as text.
    pub(crate) fn reply(&mut self) -> String {
        self.reply_within(Duration::from_secs(10)).expect("a reply in time")
    }

    /// Sends a request and returns its reply.
    pub(crate) fn ask(&mut self, request: &str) -> String {
        self.send(request);
        self.reply()
    }

    /// Sends a request and returns its reply; `None` after a time-out, or if the connection has closed.
    pub(crate) fn ask_within(&mut self, request: &str, wait: Duration) -> Option<String> {
        if self.try_send_raw(&encode(request)) { self.reply_within(wait) } else { None }
    }

    /// Whether the server closes this connection within `wait`.
    pub(crate) fn is_closed_within(&mut self, wait: Duration) -> bool {
        self.socket.set_read_timeout(Some(wait)).expect("an option");
        loop {
            match self.stream.read(&mut [0; 65536]) {
                Ok(0) => return true,
                Ok(_) => {}
                Err(error) => return error.kind() == ErrorKind::ConnectionReset,
            }
        }
    }
}

/// Sends a signal to a process that runs.
pub(crate) fn send_signal(pid: u32, signal: Signal) {
    kill(Pid::from_raw(i32::try_from(pid).expect("a pid")), signal).expect("it runs");
}

/// Sends SIGSTOP and waits until all threads of the process have stopped.
pub(crate) fn suspend(pid: u32) {
    send_signal(pid, Signal::SIGSTOP);
    wait_for("a thread does not stop", || {
        let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("it runs").flatten();
        let mut states = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("status")).ok());
        states.all(|status| status.contains("State:\tT"))
    });
}

/// The number in a line of `/proc/PID/status`. Memory is in kB.
pub(crate) fn process_status(pid: u32, name: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    let value = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.split_whitespace().next());
    value.and_then(|value| value.parse().ok()).expect("a line with this name and a number")
}

/// The value of a field of INFO.
pub(crate) fn info(connection: &mut Connection, field: &str) -> String {
    let info = connection.ask("INFO");
    let found = info.split("\\r\\n").find_map(|line| line.strip_prefix(field)?.strip_prefix(':').map(str::to_owned));
    found.unwrap_or_else(|| panic!("{field} in {info}"))
}

/// Waits until `done`. Fails with the text `what` after 20 seconds.
pub(crate) fn wait_for(what: &str, mut done: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !done() {
        assert!(Instant::now() < deadline, "{what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn encode(request: &str) -> Vec<u8> {
    let argv = text::split(request);
    let mut bytes = format!("*{}\r\n", argv.len()).into_bytes();
    for arg in argv {
        bytes.extend(format!("${}\r\n", arg.len()).into_bytes());
        bytes.extend(arg);
        bytes.extend(b"\r\n");
    }
    bytes
}
