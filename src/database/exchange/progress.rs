//! [`Progress`]: logs how much of a large file an import has read.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// An import reads this much in about a second.
const STEP_BYTES_MIN: u64 = 32 << 20;
/// The most lines for one file.
const LINES_MAX: u64 = 50;

/// A file that logs its position while it is read.
pub(super) struct Progress {
    file: File,
    path: PathBuf,
    size_bytes: u64,
    read_bytes: u64,
}

impl Progress {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        Ok(Self { size_bytes: file.metadata()?.len(), file, path: path.to_owned(), read_bytes: 0 })
    }
}

impl Read for Progress {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let (count, before) = (self.file.read(into)?, self.read_bytes);
        self.read_bytes += count as u64;
        if let Some(percent) = percent_to_log(before, self.read_bytes, self.size_bytes) {
            tracing::info!("Loading {}: {percent}% of {} MiB", self.path.display(), self.size_bytes >> 20);
        }
        Ok(count)
    }
}

/// The part of a file that has been read, if a step ends between the two positions.
fn percent_to_log(before: u64, after: u64, size_bytes: u64) -> Option<u64> {
    let step_bytes = STEP_BYTES_MIN.max(size_bytes / LINES_MAX);
    (before / step_bytes < after / step_bytes).then(|| after * 100 / size_bytes.max(after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_files_log_and_the_lines_are_few() {
        let lines = |size_mib: u64| -> Vec<u64> {
            (0..size_mib).filter_map(|mib| percent_to_log(mib << 20, (mib + 1) << 20, size_mib << 20)).collect()
        };
        assert_eq!(lines(31), [0; 0]);
        assert_eq!(lines(100), [32, 64, 96]);
        assert_eq!(lines(100_000), (1..=50).map(|nth| nth * 2).collect::<Vec<_>>());
    }
}
