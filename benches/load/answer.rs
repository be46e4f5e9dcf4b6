//! The least that a server can do: it answers each request with `+OK`, and parses nothing. So its rate is the limit
//! that the kernel and the clients set. Each `*` counts as the start of a request.
//!
//! With a file, it is the least that a durable server can do: it appends each read to the file, and answers after an
//! fdatasync that all reads of one round share. It has one thread, so it does nothing else while the disk works.

use crate::Result;
use std::cell::RefCell;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::rc::Rc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{spawn_local, yield_now};

/// The log starts again at its beginning after this many bytes.
const LOG_BYTES: u64 = 16 << 20;
const PAGE: [u8; 4096] = [0; _];

struct Log {
    file: File,
    offset: u64,
    unwritten: Vec<u8>,
    syncs: u64,
}

impl Log {
    /// Writes the whole file once, so that no later sync has to change its metadata.
    fn create(path: &str) -> Result<Self> {
        let file = File::create(path)?;
        (0..LOG_BYTES).step_by(PAGE.len()).try_for_each(|offset| file.write_all_at(&PAGE, offset))?;
        file.sync_all()?;
        Ok(Self { file, offset: 0, unwritten: Vec::new(), syncs: 0 })
    }

    fn sync(&mut self) -> Result<()> {
        self.file.write_all_at(&self.unwritten, self.offset)?;
        self.file.sync_data()?;
        self.offset = (self.offset + self.unwritten.len() as u64) % LOG_BYTES;
        self.unwritten.clear();
        self.syncs += 1;
        Ok(())
    }
}

pub(crate) async fn serve(address: &str, path: Option<&str>) -> Result<()> {
    let log = path.map(Log::create).transpose()?.map(|log| Rc::new(RefCell::new(log)));
    let listener = TcpListener::bind(address).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        spawn_local(answer(stream, log.clone()));
    }
}

async fn answer(mut stream: TcpStream, log: Option<Rc<RefCell<Log>>>) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut buffer = [0; 4096];
    while let count @ 1.. = stream.read(&mut buffer).await? {
        let input = &buffer[..count];
        if let Some(log) = &log {
            make_durable(log, input).await?;
        }
        let requests = input.iter().filter(|byte| **byte == b'*').count();
        stream.write_all(&b"+OK\r\n".repeat(requests)).await?;
    }
    Ok(())
}

/// Lets all other connections append their input. The first that continues syncs for all of them.
async fn make_durable(log: &RefCell<Log>, input: &[u8]) -> Result<()> {
    log.borrow_mut().unwritten.extend_from_slice(input);
    let syncs = log.borrow().syncs;
    yield_now().await;

    let mut log = log.borrow_mut();
    if log.syncs == syncs { log.sync() } else { Ok(()) }
}
