//! The log on a disk that is full, has a quota, or refuses new files.

mod file;
pub(in crate::storage::journal::wal) mod full_disk;
mod random_volumes;
mod refused_files;
mod reuse;
