//! Reserved space of the log on a simulated disk.

use super::*;
use crate::storage::journal::wal::disk::Directory;
use crate::storage::journal::wal::manifest::Parts;
use crate::storage::journal::wal::simulated::Simulated;

fn begin(disk: &Simulated, segment_bytes: u64) -> Log {
    let manifest = Manifest::open(Arc::new(disk.clone()), Parts::default()).expect("there is space");
    Log::begin(Arc::new(disk.clone()), Arc::new(manifest), segment_bytes, 1).expect("there is space")
}

#[test]
fn small_prepared_file_stays_if_the_disk_has_no_space_for_a_larger_one() {
    let disk = Simulated::default();
    disk.set_capacity(Some(300 << 10));
    let mut log = begin(&disk, 4 << 20);
    disk.set_capacity(Some(disk.used() + (100 << 10)));
    log.prepare_continuation().expect("there is space");
    assert!(log.prepare().is_err());
    assert_eq!(log.continue_after_snapshot(10).ok(), Some(LEAST_BYTES));
}

#[test]
fn length_of_a_grown_segment_is_durable_even_after_a_background_sync() -> io::Result<()> {
    let disk = Simulated::default();
    let mut log = begin(&disk, 4096);
    log.begin_background_sync(|_| Ok(()))?;
    log.grow_segment(8192, io::ErrorKind::PermissionDenied.into())?;
    let len = disk.after_power_failure(&mut rand::SeedableRng::seed_from_u64(0), 0.0).file_len(&segment_name(1));
    assert!(len > 8192 && len as u64 == log.manifest.parts().newest_bytes, "{len}");
    Ok(())
}

#[test]
fn grown_segment_leaves_space_for_the_next_one() -> io::Result<()> {
    let disk = Simulated::default();
    disk.set_capacity(Some(100_000));
    let mut log = begin(&disk, 8192);
    let grown = (0..).take_while(|kb| log.grow_segment(kb << 10, io::ErrorKind::PermissionDenied.into()).is_ok());
    assert!(grown.count() > 50);
    log.rotate(4096, Format::SingleServer)
}

/// After a power loss, the old file can be a segment under a second name.
#[test]
fn new_file_does_not_overwrite_an_old_one() -> io::Result<()> {
    let dir = crate::testing::transcript::Scratch::new();
    let (disk, segment) = (Directory::open(dir.path())?, dir.path().join("segment"));
    std::fs::write(&segment, "records")?;
    std::fs::hard_link(&segment, dir.path().join(NEXT))?;
    create_first(&disk, 4096)?;
    assert!(std::fs::read(&segment)? == b"records");
    Ok(())
}
