//! Removes files without a long wait. The system frees the cache and the blocks of a file when its last name or
//! descriptor goes. After a compaction of ten million locks, that would delay the next writes.

use super::space::free_bytes;
use parking_lot::Mutex;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A shorter file is freed at once.
const LARGE_BYTES: u64 = 16 << 20;

/// With less free space, the log may need the space of a removed file in its next step.
const FREE_BYTES_MIN: u64 = 1 << 30;

/// The length of the removed files that are still open.
static UNFREED_BYTES: AtomicU64 = AtomicU64::new(0);

/// Lets one thread at a time free a file, so that together they take no more than one core.
static FREEING: Mutex<()> = Mutex::new(());

/// A removed file that is still open.
struct Unfreed {
    file: Option<File>,
    bytes: u64,
}

impl Drop for Unfreed {
    fn drop(&mut self) {
        self.file = None;
        UNFREED_BYTES.fetch_sub(self.bytes, Relaxed);
    }
}

/// Removes a file of `bytes`. If it is large and the disk has ample space, another thread frees that space.
pub(super) fn remove_file(path: &Path, bytes: u64) -> io::Result<()> {
    let has_space = |file: &File| free_bytes(file) > Some(FREE_BYTES_MIN + UNFREED_BYTES.load(Relaxed) + bytes);
    let kept = (bytes >= LARGE_BYTES).then(|| File::open(path).ok().filter(has_space)).flatten();
    fs::remove_file(path)?;
    if kept.is_some() {
        UNFREED_BYTES.fetch_add(bytes, Relaxed);
        let unfreed = Unfreed { file: kept, bytes };
        let free = move || {
            let _guard = FREEING.lock();
            drop(unfreed);
        };
        // Without a thread, this one drops the file.
        let _ = std::thread::Builder::new().name("file removal".to_owned()).spawn(free);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn large_file_loses_its_name_at_once_and_its_space_on_another_thread() {
        let dir = crate::testing::transcript::Scratch::new();
        let path = dir.path().join("large");
        let file = File::create(&path).expect("a file");
        let has_space = free_bytes(&file) > Some(2 * FREE_BYTES_MIN);
        drop(file);
        let guard = FREEING.lock();
        remove_file(&path, LARGE_BYTES).expect("it exists");
        assert!(!path.exists());
        assert!(!has_space || UNFREED_BYTES.load(Relaxed) >= LARGE_BYTES, "the file waits for the other one");
        assert!(remove_file(&path, LARGE_BYTES).is_err_and(|error| error.kind() == io::ErrorKind::NotFound));
        drop(guard);
        let is_freed = |_| {
            std::thread::sleep(Duration::from_millis(1));
            UNFREED_BYTES.load(Relaxed) == 0
        };
        assert!((0..60_000).any(is_freed), "the file stays open");
    }
}
