//! Where the traffic comes from: a server or a capture.

use crate::base::limits::{AUDIT_LAG_MAX, AUDIT_LATE_BYTES_MAX};
use crate::base::time::Millis;
use crate::config::{ConfigError, decode_text};
use crate::tools::cli::connection::Connection;
use crate::tools::cli::outcome::{Exit, Outcome};
use crate::tools::cli::system::Uptime;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use tokio::sync::mpsc::{Receiver, Sender, channel};

type Chunk = Result<Vec<u8>, Outcome>;

pub(super) enum Source {
    Server(Connection),
    Capture(Receiver<Chunk>),
}

impl Source {
    /// A thread reads the file, because a pipe can block, and Ctrl-C must still work. `-` is standard input.
    pub(super) fn capture(path: PathBuf) -> Self {
        const CHUNKS_AHEAD: usize = 4;
        let (sender, receiver) = channel(CHUNKS_AHEAD);
        std::thread::spawn(move || {
            if let Err(error) = send_file(&path, &sender) {
                let why = format!("cannot read {}: {}", path.display(), ConfigError::reason(&error));
                // Fails if the audit has already ended.
                let _ = sender.blocking_send(Err(Exit::File.because(why)));
            }
        });
        Self::Capture(receiver)
    }

    /// `None` at the end of the capture or of the connection.
    pub(super) async fn next(&mut self) -> Option<Chunk> {
        match self {
            Self::Server(connection) => connection.read_bytes(usize::MAX).await.ok().map(Ok),
            Self::Capture(chunks) => chunks.recv().await,
        }
    }
}

fn send_file(path: &Path, sender: &Sender<Chunk>) -> io::Result<()> {
    const CHUNK_BYTES: usize = 256 * 1024;
    let file: Box<dyn Read> = if path == Path::new("-") { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    let mut file = decode_text(file);
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let length = file.read(&mut buffer)?;
        if length == 0 || sender.blocking_send(Ok(buffer[..length].to_vec())).is_err() {
            return Ok(());
        }
    }
}

/// Notices that lines pile up in the server. It compares each delay with the shortest, so the clocks need not agree.
#[derive(Default)]
pub(super) struct Backlog {
    /// The time of the newest line, and how long it took to arrive.
    newest: Option<(Millis, i64)>,
    shortest_delay_ms: Option<i64>,
    late_bytes: usize,
}

impl Backlog {
    /// Adds `bytes` that were read at `now`, when the newest line had the time `sent`. A few late lines are no backlog,
    /// because a slow script delays them too.
    pub(super) fn is_too_long_after(&mut self, bytes: usize, sent: Millis, now: Uptime) -> bool {
        self.newest.take_if(|(time, _)| *time != sent);
        let (_, delay_ms) = *self.newest.get_or_insert((sent, now.as_millis() as i64 - sent.0));
        let shortest_ms = *self.shortest_delay_ms.insert(delay_ms.min(self.shortest_delay_ms.unwrap_or(delay_ms)));
        let is_late = delay_ms - shortest_ms > AUDIT_LAG_MAX.as_millis() as i64;
        self.late_bytes = if is_late { self.late_bytes + bytes } else { 0 };
        self.late_bytes > AUDIT_LATE_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_late_bytes_are_a_backlog() {
        let (mut backlog, many) = (Backlog::default(), 2 * AUDIT_LATE_BYTES_MAX);
        for (case, bytes, sent_s, now_s, expected) in [
            ("another clock", many, 900, 0, false),
            ("the start of a large value after a pause", many, 900, 10, false),
            ("a slow script", 100, 910, 20, false),
            ("caught up", many, 921, 21, false),
            ("behind", many, 922, 30, true),
        ] {
            let is_behind = backlog.is_too_long_after(bytes, Millis(sent_s * 1000), Uptime::from_secs(now_s));
            assert_eq!(is_behind, expected, "{case}");
        }
    }
}
