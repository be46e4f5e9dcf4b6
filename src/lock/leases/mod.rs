//! What the server knows about a hold of any library, and the rules by which it moves a deadline.
//!
//! # Who may move a deadline
//!
//! **The server never shortens a lease that it has confirmed.** A guess may add time or cause an error, but it must
//! never give a lock a second holder. Besides the commands of clients, only these parts decide when a hold ends:
//!
//! | part | when | direction | logged |
//! |---|---|---|---|
//! | `native/sessions.rs` | while a connection keeps the hold, and when a leader begins | later | no |
//! | `watchdog/` | past the lease, while the holder is connected | later | no |
//! | `outage.rs` | after a restart, a long failover, a stall or a deleted journal | later | yes, as `Hint::Extended` |
//! | a clock that is set back | after a short failover, and after slow work at a start | later | as `CLOCK` |
//! | a step of the wall clock | only for a deadline that was given as Unix time | both | as `CLOCK` |
//! | `native/revocation.rs` | LOCKREVOKE replaces the owner | stays | yes |
//! | `forgotten/` | it refuses the next reentry | stays | yes, as `Hint::Refused` |
//! | `max_hold.rs` | it revokes a hold, or ignores a renewal | stays | only the revocation |

pub(crate) mod clients;
pub(crate) mod extras;
pub(crate) mod forgotten;
pub(crate) mod hold_end;
pub(crate) mod identity;
pub(crate) mod lease_info;
pub(crate) mod marks;
pub(crate) mod max_hold;
pub(crate) mod outage;
pub(crate) mod overlap;
pub(crate) mod stall;
pub(crate) mod watchdog;
