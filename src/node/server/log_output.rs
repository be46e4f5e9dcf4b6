//! Writes the lines of the log to a file or to standard output, on a thread of its own.
//!
//! A thread that logs may hold the engine, so it must not hang with the disk of `logfile`, or with a reader of standard
//! output such as a stopped terminal. It waits briefly for its line, so that a client finds the line after its reply.
//! A thread does not wait if there are very many lines, or if the disk is slow.

use crate::base::limits::{LOG_ERROR_QUEUE_BYTES_MAX, LOG_QUEUE_BYTES_MAX};
use parking_lot::{Condvar, Mutex};
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// How long a thread waits until its line is written. After a timeout, threads wait again only once the queue is empty.
const LINE_TIMEOUT: Duration = Duration::from_millis(100);
/// How long a process that ends waits for its last lines.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The lines that wait, shared with the thread that writes them.
#[derive(Default)]
pub(super) struct LogOutput {
    queue: Mutex<Queue>,
    has_lines: Condvar,
    has_written: Condvar,
}

#[derive(Default)]
struct Queue {
    text: String,
    /// The number of lines that did not fit into `text`.
    omitted: u64,
    /// The number of lines since the start, and how many of them are written or reported as missing.
    added: u64,
    written: u64,
    /// Whether a line has exceeded [`LINE_TIMEOUT`], and lines have waited ever since.
    is_slow: bool,
}

impl LogOutput {
    /// Starts the thread. Without `file` it writes to standard output.
    pub(super) fn start(file: Option<PathBuf>) -> io::Result<Arc<Self>> {
        let output = Arc::new(Self::default());
        let shared = Arc::clone(&output);
        std::thread::Builder::new().name("log output".to_owned()).spawn(move || shared.run(file.as_deref()))?;
        Ok(output)
    }

    /// Adds a line with its line break. Without `waits`, this waits for the line only if the queue is half full.
    pub(super) fn add(&self, line: &str, is_error: bool, waits: bool) {
        let mut queue = self.queue.lock();
        if queue.text.len() < if is_error { LOG_ERROR_QUEUE_BYTES_MAX } else { LOG_QUEUE_BYTES_MAX } {
            queue.text.push_str(line);
        } else {
            queue.omitted += 1;
        }
        queue.added += 1;
        let number = queue.added;
        self.has_lines.notify_one();
        if !waits && queue.text.len() < LOG_QUEUE_BYTES_MAX / 2 {
            return;
        }
        self.has_written.wait_while_for(&mut queue, |queue| queue.written < number && !queue.is_slow, LINE_TIMEOUT);
        queue.is_slow |= queue.written < number;
    }

    /// Waits until all lines are written, at most for [`FLUSH_TIMEOUT`].
    pub(super) fn flush(&self) {
        self.has_written.wait_while_for(&mut self.queue.lock(), |queue| queue.written < queue.added, FLUSH_TIMEOUT);
    }

    fn run(&self, file: Option<&Path>) {
        let mut queue = self.queue.lock();
        loop {
            self.has_lines.wait_while(&mut queue, |queue| queue.written == queue.added);
            let (mut text, added) = (std::mem::take(&mut queue.text), queue.added);
            if let omitted @ 1.. = std::mem::take(&mut queue.omitted) {
                text.push_str(&format!("{omitted} lines are missing here\n"));
            }
            drop(queue);
            if file.is_none_or(|file| append(file, &text).is_err()) {
                // An error cannot be reported anywhere.
                let _ = io::stdout().write_all(text.as_bytes());
            }
            queue = self.queue.lock();
            queue.written = added;
            queue.is_slow &= queue.written < queue.added;
            self.has_written.notify_all();
        }
    }
}

/// Opens the file each time, as redis-server does. After log rotation has renamed the file, the next line creates a new
/// one. Checking whether the file was renamed would cost as much as opening it.
fn append(file: &Path, text: &str) -> io::Result<()> {
    OpenOptions::new().create(true).append(true).open(file)?.write_all(text.as_bytes())
}
