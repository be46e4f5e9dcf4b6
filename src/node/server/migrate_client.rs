//! Sends the keys of MIGRATE to another server, with one connection for each batch.

use crate::execution::engine::{MigrateBatch, MigrateError, MigrateReply};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream, ToSocketAddrs};
use std::sync::mpsc::channel;
use std::thread::Builder;
use std::time::Duration;

/// The longest reply that is read, as in Redis.
const MAX_LINE_BYTES: u64 = 1024;

/// Sends the requests and reads their replies, one line each. Blocks the thread.
pub(super) fn send_migrate(batch: &MigrateBatch) -> MigrateReply {
    let stream = match connect(batch) {
        Ok(stream) => stream,
        Err(error) => {
            // As in Redis, which notices a refused connection only when it writes.
            let refused = error.kind() == io::ErrorKind::ConnectionRefused;
            let error = if refused { MigrateError::Writing } else { MigrateError::Connecting };
            return MigrateReply { error: Some(error), replies: Vec::new() };
        }
    };
    // A target that accepts or sends one byte at a time never causes a timeout of the socket.
    let (finished, finish) = channel::<()>();
    let stream = &stream;
    let limit_duration = move || {
        let _ = finish.recv_timeout(Duration::from_millis(MigrateBatch::DURATION_MS_MAX));
        let _ = stream.shutdown(Shutdown::Both);
    };
    std::thread::scope(|scope| {
        let _finished = finished;
        match Builder::new().name("migrate-timer".to_owned()).spawn_scoped(scope, limit_duration) {
            Ok(_) => exchange(stream, batch),
            Err(_) => MigrateReply { error: Some(MigrateError::Writing), replies: Vec::new() },
        }
    })
}

fn exchange(mut stream: &TcpStream, batch: &MigrateBatch) -> MigrateReply {
    let mut received = MigrateReply::default();
    if stream.write_all(&batch.requests).is_err() {
        return MigrateReply { error: Some(MigrateError::Writing), ..received };
    }
    let mut reader = BufReader::new(stream);
    for _ in 0..batch.replies {
        match read_line(&mut reader) {
            Ok(reply) => received.replies.push(reply),
            Err(_) => return MigrateReply { error: Some(MigrateError::Reading), ..received },
        }
    }
    received
}

fn connect(batch: &MigrateBatch) -> io::Result<TcpStream> {
    let timeout = Duration::from_millis(batch.timeout_ms);
    let mut outcome = Err(io::ErrorKind::NotFound.into());
    for address in (batch.host.as_str(), batch.port).to_socket_addrs()? {
        outcome = TcpStream::connect_timeout(&address, timeout);
        if outcome.is_ok() {
            break;
        }
    }
    let stream = outcome?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    Ok(stream)
}

fn read_line(reader: &mut BufReader<&TcpStream>) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    reader.take(MAX_LINE_BYTES).read_until(b'\n', &mut line)?;
    if line.pop() != Some(b'\n') {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    line.pop_if(|last| *last == b'\r');
    Ok(line)
}
