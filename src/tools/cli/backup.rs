//! `holdfast backup`: downloads all data with SYNC. A file gets its name only when it is checked and on disk.

use super::arguments::{BackupArguments, Servers};
use super::client::{ClientError, Timing};
use super::connection::Failure;
use super::console::Progress;
use super::outcome::{Exit, Outcome};
use super::signals::Signals;
use super::survey::checked_client;
use crate::base::limits::CLI_STALL_TIMEOUT;
use crate::config::ConfigError;
use crate::data_types::rdb::{Item, read_any_image};
use crate::data_types::value::EncodingLimits;
use crate::database::exchange::OMITTED_USERS_NOTE;
use serde_json::json;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufReader, IsTerminal, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

pub(super) async fn run(arguments: BackupArguments) -> Result<Outcome, Outcome> {
    if arguments.file == Path::new("-") {
        return to_standard_output(&arguments).await;
    }
    let mut signals = Signals::listen();
    // Dropping the future removes the incomplete file.
    tokio::select! {
        outcome = to_file(&arguments) => outcome,
        signal = signals.next_ending() => Err(Outcome::silent(Outcome::code_of_signal(signal))),
    }
}

async fn to_file(arguments: &BackupArguments) -> Result<Outcome, Outcome> {
    let name = arguments.file.display();
    let cannot_write = |error| cannot_write(&name, &error);
    let mut draft = Draft::create(&arguments.file).map_err(cannot_write)?;
    let mut progress = Progress::new();
    let write = |bytes: &[u8]| draft.file.write_all(bytes).map_err(cannot_write);
    let bytes = download(&arguments.servers, &mut progress, write).await?;

    progress.show("checking the file");
    let checked = check(File::open(&draft.path).map_err(cannot_write)?).await.expect("the check does not panic");
    let contents =
        checked.map_err(|why| Exit::File.because(format_args!("the backup is damaged, and was discarded: {why}")))?;
    draft.commit().map_err(cannot_write)?;
    let result =
        json!({ "file": name.to_string(), "keys": contents.keys, "bytes": bytes, "lacks_users": contents.lacks_users });
    Ok(contents.warn(Outcome::done(arguments.json, &result, contents.summary(&name))))
}

/// Checks the bytes as they pass, because a container may have neither a writable directory nor memory for a copy.
async fn to_standard_output(arguments: &BackupArguments) -> Result<Outcome, Outcome> {
    let mut output = io::stdout();
    if output.is_terminal() || arguments.json {
        return Err(
            Exit::Usage.because("`backup -` writes binary data: redirect it to a file or a pipe, without --json")
        );
    }
    let cannot_write = |error| cannot_write("to standard output", &error);
    let (copy, mut to_check) = io::pipe().map_err(cannot_write)?;
    let checked = check(copy);
    let write = |bytes: &[u8]| {
        // Fails only if the check has ended, and its result says why.
        let _ = to_check.write_all(bytes);
        output.write_all(bytes).and_then(|()| output.flush()).map_err(cannot_write)
    };
    download(&arguments.servers, &mut Progress::new(), write).await?;
    drop(to_check);
    let checked = checked.await.expect("the check does not panic");
    let contents =
        checked.map_err(|why| Exit::File.because(format_args!("the backup is damaged, so discard it: {why}")))?;
    Ok(contents.warn(Outcome::silent(0).with_message(contents.summary("the backup"))))
}

fn cannot_write(target: impl Display, error: &io::Error) -> Outcome {
    Exit::File.because(format_args!("cannot write {target}: {}", ConfigError::reason(error)))
}

/// What the check has found in a backup.
#[derive(Default)]
struct Contents {
    keys: u64,
    lacks_users: bool,
}

impl Contents {
    fn summary(&self, name: impl Display) -> String {
        format!("{name} has {} {}.", self.keys, if self.keys == 1 { "key" } else { "keys" })
    }

    fn warn(&self, outcome: Outcome) -> Outcome {
        const LACKS_USERS: &str = "the backup lacks the users that the cluster stores. To include them, with the \
                                   hashes of their passwords, give this user the permissions +acl|list +config|get";
        if self.lacks_users { outcome.with_message(LACKS_USERS) } else { outcome }
    }
}

/// Passes the image to `write`, and returns its length.
async fn download(
    servers: &Servers,
    progress: &mut Progress,
    mut write: impl FnMut(&[u8]) -> Result<(), Outcome>,
) -> Result<usize, Outcome> {
    let mut client = checked_client(servers, None).await?;
    client.ask(|| ["REPLCONF", "rdb-only", "1"].map(Vec::from).into(), Timing::of_operator()).await?;
    let mut connection = client.into_connection().expect("a server has just answered");

    progress.show("the server takes a snapshot");
    receive(connection.send_sync()).await?;
    // Each line has its own timeout, because a large snapshot can take any time.
    let length = loop {
        if let Some(length) = receive(connection.read_image_length()).await? {
            break length;
        }
    };

    let mut received = 0;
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

/// Reads each value and the checksum, as a restore does, on another thread.
fn check(image: impl Read + Send + 'static) -> JoinHandle<Result<Contents, String>> {
    spawn_blocking(|| {
        let mut contents = Contents::default();
        let read = read_any_image(BufReader::new(image), &EncodingLimits::default(), |item| {
            contents.keys += u64::from(matches!(item, Ok(Item::Key { .. })));
            contents.lacks_users |= matches!(item, Ok(Item::Note { name, .. }) if name == OMITTED_USERS_NOTE);
            Ok(())
        });
        read.map(|()| contents).map_err(|error| error.to_string())
    })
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
        if target.metadata().is_ok_and(|old| !old.is_file()) {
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
