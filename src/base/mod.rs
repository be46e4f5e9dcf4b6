//! Small building blocks that know nothing about keys or clients.
//!
//! - `limits`: the fixed limits, each with its reason. Every module may use them.
//! - `coverage` and `mistake`: rare cases that a test can prove to have met, and mistakes that it must notice. Every
//!   module may use them too.
//! - `number`, `glob` and `event`: numbers as text, patterns and the classes of keyspace events, as Redis has them.
//! - `histogram`, `secrets`, `logins` and `escape`: durations, keys and URLs, as metrics and messages may show them.
//! - `allocator` and `shrink`: return memory that is not used.
//! - `platform`: the calls that differ between Linux and macOS. No other module depends on the system.
//! - `time`: points in time, and the clock. No other module reads a clock.
//! - `wheel`: the timer wheel. `hash_index`: finds the keys of a database, and the elements of a large collection.

pub(crate) mod allocator;
pub(crate) mod coverage;
pub(crate) mod escape;
pub(crate) mod event;
pub(crate) mod glob;
pub(crate) mod hash_index;
pub(crate) mod histogram;
pub(crate) mod limits;
pub(crate) mod logins;
pub(crate) mod mistake;
pub(crate) mod number;
pub(crate) mod platform;
pub(crate) mod secrets;
pub(crate) mod shrink;
pub(crate) mod time;
pub(crate) mod wheel;
