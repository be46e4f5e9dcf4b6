//! Whether a key is a lock, judged by its format, its name and its use, and how much of it a log may therefore show.

pub(crate) mod acquisition;
pub(crate) mod judge;
pub(crate) mod learned;
pub(crate) mod logged_key;
pub(super) mod names;
pub(crate) mod naming;
pub(crate) mod origin;
pub(crate) mod quoting;
pub(crate) mod remote;
pub(in crate::lock) mod spelling;
pub(crate) mod usage;
pub(crate) mod values;
pub(super) mod verdict;
