//! What the server knows about a hold of any library, and the rules by which it moves a deadline.

pub(crate) mod clients;
pub(crate) mod extras;
pub(crate) mod forgotten;
pub(crate) mod hold_end;
pub(crate) mod identity;
pub(crate) mod lease_info;
pub(crate) mod overlap;
pub(crate) mod restart;
pub(crate) mod watchdog;
