//! The title of the process, which `ps` shows.
//!
//! The kernel reads the title from the memory that contains the command line, and a longer title also from the
//! environment, which follows it. This module writes the title into that memory. At that time `main` has read the
//! command line and the log has read the time zone. Code that reads them later finds other text, but valid strings.

use std::fs::{File, read_to_string};
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering};

/// The kernel reads at most this many bytes.
const MAX_TITLE_BYTES: u64 = 4095;

pub(crate) fn set_title(title: &[u8]) -> io::Result<()> {
    /// The end address of the longest title so far. The memory up to there is cleared.
    static LONGEST_END: AtomicU64 = AtomicU64::new(0);
    let (start, arguments_end, end) = title_addresses()?;
    let len = (title.len() as u64).min(MAX_TITLE_BYTES).min(end.saturating_sub(start + 1));
    let cleared = arguments_end.max(LONGEST_END.load(Ordering::Relaxed)).max(start + len + 1) - start;
    let mut text = title[..len as usize].to_vec();
    text.resize(cleared as usize, 0);
    File::options().write(true).open("/proc/self/mem")?.write_all_at(&text, start)?;
    LONGEST_END.fetch_max(start + len, Ordering::Relaxed);
    Ok(())
}

/// The start and the end of the command line in memory, and the end of the space for the title. That is the end of the
/// environment if it follows the command line directly.
fn title_addresses() -> io::Result<(u64, u64, u64)> {
    let stat = read_to_string("/proc/self/stat")?;
    // The second field is the program's name in parentheses, which may contain any character. The split starts after
    // it.
    let fields = stat.rsplit_once(") ").map_or("", |(_, fields)| fields).split(' ');
    let addresses: Vec<u64> = fields.skip(48 - 3).take(4).filter_map(|field| field.parse().ok()).collect();
    match addresses[..] {
        [start, end, environment, environment_end] if start > 0 && end > start => {
            Ok((start, end, if environment == end { environment_end } else { end }))
        }
        _ => Err(io::Error::other("/proc/self/stat does not contain its address")),
    }
}
