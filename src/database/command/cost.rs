//! How a command declares its [`Cost`], which the [quota](crate::database::quota) needs near a limit.
//!
//! Without a declaration, a command with [`Flags::DENYOOM`](super::Flags::DENYOOM) counts as adding any amount of data,
//! and other writes as adding none. If that is wrong, or if locks are renewed with the command, write a function next
//! to the command, and name it in [`Spec::cost`]. `testing/replay.rs` checks that a request adds no data if its cost
//! says so.

use super::Spec;
use crate::database::keyspace::DbHandle;
use crate::protocol::request::Argv;

pub(crate) use crate::database::quota::{Added, Cost, Purpose};

/// The input of a cost function.
pub(crate) struct CostContext<'a> {
    /// The database of the request. The function must change nothing, and delete no expired key: it must call
    /// [`DbHandle::peek`] before any other method.
    pub(crate) keys: DbHandle<'a>,
    /// The request, name first. Only its arity has been checked.
    pub(crate) args: Argv<'a>,
    /// `KEYS` of the script that calls the command; `None` without a script.
    pub(crate) script_keys: Option<Argv<'a>>,
    /// Whether the script or transaction has changed data before this request.
    pub(crate) has_changed_data: bool,
}

impl CostContext<'_> {
    /// Whether the key at this position of the request exists.
    pub(crate) fn exists(&self, at: usize) -> bool {
        self.keys.peek(self.args[at]).is_some()
    }

    /// Whether the key at this position of the request exists, and has no deadline.
    pub(crate) fn is_persistent(&mut self, at: usize) -> bool {
        self.exists(at) && self.keys.deadline(self.args[at]) == Some(None)
    }
}

/// Finds the cost of a request. It runs only near a limit, and may take as long as the command.
pub(crate) type CostFunction = fn(&mut CostContext<'_>) -> Cost;

impl Spec {
    /// The cost of a request for this command.
    pub(crate) fn cost_of(&self, cx: &mut CostContext<'_>) -> Cost {
        if let Some(declared) = self.cost {
            return declared(cx);
        }
        let cost = if self.may_grow(cx.args) { Cost::GROWTH } else { Cost::RELEASE };
        if self.logs_data { cost.logging(0) } else { cost }
    }
}

/// The cost of a command that moves an element from its first key to its second one. Workers take their jobs in this
/// way, so unlike in Redis it runs above `maxmemory`.
pub(crate) fn move_cost(cx: &mut CostContext<'_>) -> Cost {
    Cost::UPDATE.adding_if(cx.exists(1) && !cx.exists(2), Added::Attribute)
}

/// The cost of a command that adds data, but does nothing if its first key is missing.
pub(super) fn growth_if_key_exists(cx: &mut CostContext<'_>) -> Cost {
    Cost::GROWTH.adding_if(cx.exists(1), Added::Unknown)
}
