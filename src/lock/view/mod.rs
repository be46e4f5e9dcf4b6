//! The tables behind LOCKS and the metrics. No grant depends on them.

pub(crate) mod activity;
pub(crate) mod attempts;
pub(crate) mod deadlocks;
pub(crate) mod digest;
pub(crate) mod extensions;
pub(crate) mod fair_order;
pub(crate) mod history;
pub(crate) mod observation;
pub(crate) mod owner;
mod ring;
mod scripts;
pub(crate) mod slow;
pub(crate) mod stats;
pub(crate) mod stuck;
pub(crate) mod top_locks;
pub(crate) mod waiting;
