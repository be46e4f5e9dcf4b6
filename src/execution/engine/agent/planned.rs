//! Links in planned failovers: a session continues on a new link (`execution/session/link_move.rs`), or its agent
//! stops.

use crate::agent_protocol::control::{ConnectionId, IdHash};
use crate::agent_protocol::frame::ReplyFlags;
use crate::base::time::Millis;
use crate::execution::engine::Engine;
use crate::execution::session::{Attachment, Client, HandoverId, Session, SessionFlags};
use rand::RngExt;
use std::sync::Arc;

impl Engine {
    /// Ends a link whose agent will continue through another node. Returns false if it cannot move.
    pub(in crate::execution::engine) fn move_link(&mut self, session: &Arc<Session>) -> bool {
        let moves = self.local.clients.detach_link(session, self.local.random.random(), self.dataset.now);
        if moves && session.has(SessionFlags::PAUSED) {
            self.local.pause.drop_client(session.id);
            session.clear_flags(SessionFlags::PAUSED);
        }
        moves
    }

    /// Sends the connection of `client` to the session that waits for it. Returns false if there is none.
    ///
    /// The answer needs no confirmation of the leadership, because all later output has its own tickets.
    pub(super) fn join_session(&mut self, client: &mut Client, id: IdHash, handover: HandoverId) -> bool {
        let waits = |it: &&Arc<Session>| {
            it.attachment() == Attachment::Detached(handover) && !it.has(SessionFlags::KILLED | SessionFlags::LINK_ENDS)
        };
        let Some(detached) = self.local.links.open.get(&id).filter(waits).cloned() else { return false };
        let (own, joining) = (Arc::clone(&client.session), Attachment::Joining(handover, detached.id));
        let join = |it| if it == Attachment::Movable { joining } else { it };
        let has_output = !own.outbox.lock().is_empty();
        if has_output || own.change_attachment(join) != joining {
            return false;
        }
        if own.ip() != detached.ip() {
            // For the watchdog, the connection now belongs to another holder.
            self.disconnect_holder(&detached, true);
            detached.clear_flags(SessionFlags::IDENTIFIED);
        }
        let new = own.info.lock().clone();
        let mut shown = detached.info.lock();
        (shown.addr, shown.laddr) = (new.addr, new.laddr);
        drop(shown);
        let answer = self.describe_leader(client, ReplyFlags::CONTINUES);
        self.update_link(&detached, self.stamp());
        self.disconnect(client);
        own.outbox.lock().push_raw(&answer, None);
        own.set_flags(SessionFlags::CLOSE_AFTER_REPLY);
        self.wake(&own);
        true
    }

    /// See [`Control::Drain`](crate::agent_protocol::control::Control::Drain).
    pub(super) fn drain_links(&mut self, drained_ms: u32, ids: &[u8]) {
        let start = Millis(self.dataset.now.0 - i64::from(drained_ms));
        for id in ids.chunks(size_of::<ConnectionId>()).flat_map(borsh::from_slice::<ConnectionId>) {
            if let Some(session) = self.local.links.open.get(&id.hash()).cloned()
                && !session.has(SessionFlags::CLOSE_AFTER_REPLY)
                && !session.is_detached()
                && !session.link().phase.is_restoring()
            {
                let has_output = !session.outbox.lock().is_empty();
                self.drain_client(&session, start, has_output);
            }
        }
    }
}
