//! The save points of a server that has loaded `dump.rdb`, but whose settings do not mention `save`.

use super::{Config, table};

/// The default of `save` in Redis 7.0.
const REDIS_SAVE_POINTS: &str = "3600 1 300 100 60 10000";

/// Where the value of `save` comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SaveOrigin {
    Default,
    /// A file, the command line or CONFIG SET.
    Given,
    /// [`Config::imply_save_points`].
    Implicit,
}

impl Config {
    /// Sets the default save points of Redis and returns them. `None` if `save` was given, even without save points.
    pub(crate) fn imply_save_points(&mut self) -> Option<&'static str> {
        if self.save_origin != SaveOrigin::Default {
            return None;
        }
        let (index, row, _) = table::find(b"save").expect("a setting");
        self.assign(index, row, &row.kind.words(REDIS_SAVE_POINTS.as_bytes())).expect("valid save points");
        self.save_origin = SaveOrigin::Implicit;
        Some(REDIS_SAVE_POINTS)
    }

    /// Whether the server has chosen its save points itself. A failed save then stops neither writes nor a shutdown.
    pub(crate) fn saves_implicitly(&self) -> bool {
        self.save_origin == SaveOrigin::Implicit
    }
}
