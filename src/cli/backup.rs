//! `holdfast backup`: downloads all data with SYNC. The file gets its name only when it is checked and on disk.

use super::arguments::BackupArguments;
use super::client::{ClientError, Timing};
use super::connection::{Connection, Failure};
use super::console::Progress;
use super::outcome::{Exit, Outcome};
use super::signals::Signals;
use super::survey::checked_client;
use crate::config::ConfigError;
use crate::limits::CLI_STALL_TIMEOUT;
use crate::rdb::{Item, read_any_image};
use crate::value::EncodingLimits;
use serde_json::json;
use std::fs::{self, File};
use std::io::{self, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

pub(super) async fn run(arguments: BackupArguments) -> Result<Outcome, Outcome> {
    let mut signals = Signals::listen();
    // Dropping the future removes the incomplete file.
    tokio::select! {
        outcome = back_up(&arguments) => outcome,
        signal = signals.next_ending() => Err(Outcome::silent(Outcome::code_of_signal(signal))),
    }
}

async fn back_up(arguments: &BackupArguments) -> Result<Outcome, Outcome> {
    let name = arguments.file.display();
    let cannot_write = |error| Exit::File.because(format_args!("cannot write {name}: {}", ConfigError::reason(&error)));
    let mut draft = Draft::create(&arguments.file).map_err(cannot_write)?;
    let mut client = checked_client(&arguments.servers).await?;
    client.ask(|| ["REPLCONF", "rdb-only", "1"].map(Vec::from).into(), Timing::of_operator()).await?;
    let connection = client.into_connection().expect("a server has just answered");
    let mut progress = Progress::new();
    let bytes = download(connection, &mut progress, |bytes| draft.file.write_all(bytes).map_err(cannot_write)).await?;

    progress.show("checking the file");
    let path = draft.path.clone();
    let keys = spawn_blocking(move || count_keys(&path)).await.expect("the check does not panic");
    let keys =
        keys.map_err(|why| Exit::File.because(format_args!("the backup is damaged, and was discarded: {why}")))?;
    draft.commit().map_err(cannot_write)?;
    let result = json!({ "file": name.to_string(), "keys": keys, "bytes": bytes });
    let noun = if keys == 1 { "key" } else { "keys" };
    Ok(Outcome::done(arguments.json, &result, format_args!("{name} has {keys} {noun}.")))
}

/// Passes the image to `write`, and returns its length.
async fn download(
    mut connection: Connection,
    progress: &mut Progress,
    mut write: impl FnMut(&[u8]) -> Result<(), Outcome>,
) -> Result<usize, Outcome> {
    progress.show("the server takes a snapshot");
    let (length, mut received) = (receive(connection.begin_sync()).await?, 0);
    while received < length {
        let bytes = receive(connection.read_bytes(length - received)).await?;
        write(&bytes)?;
        received += bytes.len();
        progress.show(format_args!("received {:.1} of {:.1} MB", received as f64 / 1e6, length as f64 / 1e6));
    }
    Ok(length)
}

async fn receive<T>(part: impl Future<Output = Result<T, Failure>>) -> Result<T, Outcome> {
    timeout(CLI_STALL_TIMEOUT, part).await.unwrap_or(Err(Failure::no_reply())).map_err(|failure| match failure {
        Failure::Refused(error) => ClientError::Refused(error).into(),
        _ => Exit::Unavailable.because(format_args!("the download has failed: {}. Try again", failure.text())),
    })
}

/// Reads each value and the checksum, as a restore does.
fn count_keys(path: &Path) -> Result<u64, String> {
    let (file, mut keys) = (File::open(path).map_err(|error| ConfigError::reason(&error))?, 0);
    let read = read_any_image(BufReader::new(file), &EncodingLimits::default(), |item| {
        keys += u64::from(matches!(item, Ok(Item::Key { .. })));
        Ok(())
    });
    read.map(|()| keys).map_err(|error| error.to_string())
}

/// A hidden file beside the target. Dropping it removes the file.
struct Draft {
    file: File,
    path: PathBuf,
    target: PathBuf,
}

impl Draft {
    fn create(target: &Path) -> io::Result<Self> {
        // A rename would replace a device or a symbolic link itself.
        if target == Path::new("-") || target.metadata().is_ok_and(|old| !old.is_file()) {
            return Err(io::Error::other("give the name of a regular file"));
        }
        let target = target.canonicalize().or_else(|_| std::path::absolute(target))?;
        let unique = format!("{}-{}", std::process::id(), super::system::now().as_micros());
        let path = target.with_file_name(format!(".holdfast-backup-{unique}.tmp"));
        // The data may contain the hashes of passwords.
        let file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(Self { file, path, target })
    }

    fn commit(self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.path, &self.target)?;
        self.target.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // Fails after the rename.
        let _ = fs::remove_file(&self.path);
    }
}
