//! [`Turn`]: the requests of one connection that run while the engine is locked once.

use crate::execution::engine::quota::LARGE_BYTES;
use crate::execution::engine::{Engine, Flow};
use crate::execution::session::Client;
use crate::protocol::request::Argv;
use crate::protocol::resp::ProtocolError;

/// Borrows the engine until [`Turn::finish`] has moved the replies into the outbox. So the engine cannot be unlocked
/// before, and no message of a later turn precedes them.
#[must_use = "the replies reach the outbox in `finish`"]
pub(crate) struct Turn<'a>(&'a mut Engine);

impl<'a> Turn<'a> {
    pub(crate) fn begin(engine: &'a mut Engine) -> Self {
        Self(engine)
    }

    /// Whether a request of `bytes` may run in this turn. See [`Engine::evict_before_large_request`].
    #[inline]
    pub(crate) fn make_room(&mut self, bytes: usize, budget_us: i64) -> bool {
        bytes <= LARGE_BYTES || self.0.evict_before_large_request(budget_us)
    }

    /// See [`Engine::execute`].
    #[inline]
    pub(crate) fn execute(&mut self, client: &mut Client, argv: Argv<'_>) -> Flow {
        self.0.execute(client, argv)
    }

    /// See [`Engine::protocol_error`].
    pub(crate) fn protocol_error(&mut self, client: &mut Client, error: &ProtocolError) -> Flow {
        self.0.protocol_error(client, error)
    }

    /// See [`Engine::turn_us`].
    #[inline]
    pub(crate) fn elapsed_us(&self) -> i64 {
        self.0.turn_us()
    }

    /// See [`Engine::finish_turn`].
    #[inline]
    pub(crate) fn finish(self, client: &mut Client) -> usize {
        self.0.finish_turn(client)
    }
}

/// With a destructor, the borrow lasts until the turn is finished, and not only until its last use.
impl Drop for Turn<'_> {
    fn drop(&mut self) {
        debug_assert!(self.0.turn_start_us.is_none() || std::thread::panicking(), "a turn ends with `finish`");
    }
}
