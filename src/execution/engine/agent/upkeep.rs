//! Forgets old receipts, and tells the links of new stamps and members.

use crate::agent_protocol::frame::{Kind, Stamp, write_note};
use crate::base::limits::{RECEIPT_KEPT_MS, RECEIPTS_BYTES_MAX, RECEIPTS_MAXMEMORY_DIVISOR};
use crate::base::mistake::{Mistake, is_made};
use crate::base::shrink::Shrink;
use crate::execution::engine::Engine;
use crate::execution::session::{AgentLink, Session, SessionFlags};
use crate::storage::journal::WriteClass;

/// The time between two stamps on a link. They keep its connection ahead of the horizon.
const STAMP_INTERVAL_MS: i64 = 10_000;
const _: () = assert!(3 * STAMP_INTERVAL_MS < RECEIPT_KEPT_MS, "a link gets a stamp long before it is the horizon");

impl Engine {
    /// Must be called once a second.
    pub(in crate::execution::engine) fn tend_links(&mut self) {
        // Only after an agent has asked.
        let has_new_members = !self.local.links.members.is_empty() && self.update_members();
        let (links, receipts, now) = (&mut self.local.links, &self.dataset.state.receipts, self.dataset.now);
        if links.open.is_empty() && receipts.bytes() == 0 {
            return;
        }
        links.open.shrink_if_sparse();
        let is_due = links.counts.back().is_none_or(|(at, _)| now.since(*at) >= STAMP_INTERVAL_MS);
        if is_due {
            links.counts.push_back((now, receipts.count()));
        }
        // A stall counts as one interval, because no agent could fetch its receipts meanwhile.
        let old_count = links.counts.len().saturating_sub((RECEIPT_KEPT_MS / STAMP_INTERVAL_MS) as usize);
        let horizon = links.counts.drain(..old_count).next_back().map_or(0, |(_, count)| count);
        if (is_due || has_new_members || links.is_stamp_due) && self.prepare_receipts().is_ok() {
            self.send_stamps();
        }
        if horizon > self.dataset.state.receipts.horizon() && self.can_log(WriteClass::Expiry) {
            self.forget_receipts(horizon);
            self.finish_command();
        }
    }

    /// Forgets the oldest receipts if all together are too large.
    #[inline]
    pub(super) fn limit_receipts(&mut self) {
        let bytes_max = match self.local.config.effective_maxmemory_bytes() {
            0 => RECEIPTS_BYTES_MAX,
            bytes => RECEIPTS_BYTES_MAX.min(bytes as usize / RECEIPTS_MAXMEMORY_DIVISOR),
        };
        if self.dataset.state.receipts.bytes() > bytes_max {
            self.forget_receipts(self.dataset.state.receipts.horizon_for(bytes_max / 2));
            self.local.links.is_stamp_due = true;
        }
    }

    /// Adds the effect to the entry that is appended next.
    #[cold]
    pub(crate) fn forget_receipts(&mut self, horizon: u64) {
        let dataset = &mut self.dataset;
        dataset.state.receipts.forget(horizon, |effect| dataset.recorder.add_effect(0, effect));
    }

    /// A stamp that counts only committed receipts; `None` until there is one. It can be one question old, because a
    /// probe must not wait for the disks.
    pub(super) fn shared_stamp(&mut self) -> Option<Stamp> {
        let present = (self.stamp(), self.journal.last());
        let committed = if is_made(Mistake::ShareUncommittedStamp) { self.journal.last() } else { self.committed() };

        let links = &mut self.local.links;
        for (stamp, position) in links.next_shared_stamp.take().into_iter().chain([present]) {
            if position > committed {
                links.next_shared_stamp = Some((stamp, position));
                break;
            }
            links.shared_stamp = Some(stamp);
        }
        links.shared_stamp
    }

    /// Updates the links for which shared stamps are not enough.
    fn send_stamps(&mut self) {
        self.update_members();
        let stamp = self.stamp();
        let links = &mut self.local.links;
        links.is_stamp_due = false;
        let news = (stamp.history, links.members_version);
        let concerns_all = std::mem::replace(&mut links.announced, news) != news;

        // A shared stamp is useless to a request that waits. A detached session is updated when its link arrives.
        let waits = SessionFlags::BLOCKED | SessionFlags::PAUSED | SessionFlags::THROTTLED;
        let is_due =
            |it: &Session| it.has(waits) || (concerns_all || !it.has(SessionFlags::QUIET)) && !it.is_detached();
        let sessions = self.local.links.open.values();
        let receivers = sessions.filter(|it| is_due(it) && self.update_link(it, stamp)).cloned().collect();
        self.local.clients.flush_first(receivers);
    }

    /// Adds the stamp and the members to the output of a link. Returns false if it has both. The stamp follows all
    /// replies so far, so the later requests of the link get later receipts.
    pub(super) fn update_link(&self, session: &Session, stamp: Stamp) -> bool {
        let mut link = session.link();
        let mut frames = Vec::new();
        if std::mem::replace(&mut link.stamp, stamp) != stamp {
            write_note(&mut frames, Kind::Stamp, &stamp);
        }
        self.write_new_members(session, &mut link, &mut frames);

        session.outbox.lock().push_raw(&frames, None);
        !frames.is_empty()
    }

    /// Returns whether the members have changed.
    pub(super) fn update_members(&mut self) -> bool {
        let links = &mut self.local.links;
        let Some((cluster, mut members)) = links.describe_cluster.as_ref().and_then(|describe| describe()) else {
            return false;
        };
        members.sort_unstable();
        let has_changed = members != links.members;
        (links.cluster, links.members) = (cluster, members);
        links.members_version += u64::from(has_changed);
        has_changed
    }

    /// Writes the members, unless the link has them or its client has not logged in.
    #[inline]
    pub(super) fn write_new_members(&self, session: &Session, link: &mut AgentLink, out: &mut Vec<u8>) {
        if link.members_version != self.local.links.members_version && !session.has(SessionFlags::NOT_LOGGED_IN) {
            link.members_version = self.local.links.members_version;
            self.write_members(session, out);
        }
    }

    #[cold]
    pub(super) fn write_members(&self, session: &Session, out: &mut Vec<u8>) {
        let (config, mut members) = (&self.local.config, self.local.links.members.clone());
        if session.has(SessionFlags::TLS) {
            // As in CLUSTER NODES, the two ports of each node have the same distance.
            let distance = config.tls.port.wrapping_sub(config.main_port());
            members.iter_mut().for_each(|(_, port)| *port = port.wrapping_add(distance));
        }
        if !members.is_empty() {
            write_note(out, Kind::Members, &members);
        }
    }
}
