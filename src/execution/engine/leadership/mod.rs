//! What the engine does as a node of a cluster: it begins and ends to lead, and follows the decisions of the leader.
//!
//! - `recovery.rs`: each change of the role, and the loss of entries. `planned_failover/`: a change that is planned.
//! - `cluster_settings.rs`: the settings and users of all nodes. `feature_level.rs`: the effects that all can apply.

pub(super) mod cluster_settings;
pub(super) mod feature_level;
pub(super) mod planned_failover;
mod recovery;
