//! CLUSTER KEYSLOT, COUNTKEYSINSLOT and GETKEYSINSLOT.
//!
//! An index of the keys by slot would make each lock larger. So these commands scan all keys of the database in slices,
//! and the engine serves other clients between them.

use super::ClusterMode;
use crate::base::time::Millis;
use crate::database::command::slot::{key_slot, valid_slot};
use crate::database::command::{CommandError, args};
use crate::execution::engine::{Context, Engine, Flow, Observer, ServerContext, ServerResult, WaitId};
use crate::execution::session::Session;
use crate::protocol::reply::{Reply, Sink};

/// The length of a slice, and the pause after it.
const SLICE_US: i64 = 500;
const PAUSE_MS: i64 = 1;
/// The number of keys that a scan visits between two readings of the clock.
const KEYS_PER_CLOCK_READ: usize = 256;

/// A request for the keys of one slot, and the progress of its scan.
pub(super) struct SlotScan {
    db: usize,
    slot: u16,
    cursor: u64,
    found: Found,
}

enum Found {
    Count(i64),
    Keys { keys: Vec<Reply>, max: usize },
}

impl SlotScan {
    /// Scans for about `slice_us`. Returns true when the scan is complete.
    fn advance(&mut self, engine: &Engine, slice_us: i64) -> bool {
        let (state, now, clock) = (engine.state(), engine.now(), engine.clock());
        let start_us = clock.now_us();
        loop {
            self.cursor =
                state.scan_keys(self.db, self.cursor, KEYS_PER_CLOCK_READ, now, |key| match &mut self.found {
                    _ if key_slot(key) != self.slot => {}
                    Found::Count(count) => *count += 1,
                    Found::Keys { keys, max } if keys.len() < *max => keys.push(Reply::Bulk(key.to_vec())),
                    Found::Keys { .. } => {}
                });
            if self.cursor == 0 || matches!(&self.found, Found::Keys { keys, max } if keys.len() == *max) {
                return true;
            }
            if clock.now_us() - start_us >= slice_us {
                return false;
            }
        }
    }

    fn into_reply(self) -> Reply {
        match self.found {
            Found::Count(count) => Reply::Int(count),
            Found::Keys { keys, .. } => Reply::Array(keys),
        }
    }
}

pub(super) fn keyslot(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    out.int(key_slot(cx.args[2]).into());
    Ok(Flow::Next)
}

pub(super) fn countkeysinslot(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let slot = valid_slot(args::int(cx.args[2])?).ok_or(CommandError::Text("ERR Invalid slot"))?;
    scan(cx, slot, Found::Count(0), out)
}

pub(super) fn getkeysinslot(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let (slot, max) = (args::int(cx.args[2])?, args::int(cx.args[3])?);
    let valid = valid_slot(slot).zip(usize::try_from(max).ok());
    let (slot, max) = valid.ok_or(CommandError::Text("ERR Invalid slot or number of keys"))?;
    scan(cx, slot, Found::Keys { keys: Vec::new(), max }, out)
}

/// Replies after the first slice if the scan is complete. Scripts and transactions cannot wait, so they scan all keys.
fn scan(cx: &mut ServerContext<'_>, slot: u16, found: Found, out: &mut dyn Sink) -> ServerResult {
    // The reply depends on all keys.
    cx.engine.depend_on_all_keys();
    let mut scan = SlotScan { db: cx.client.db, slot, cursor: 0, found };
    if scan.advance(cx.engine, if cx.context == Context::Direct { SLICE_US } else { i64::MAX }) {
        scan.into_reply().replay(out);
        return Ok(Flow::Next);
    }
    let (wait, now) = (cx.wait_for_reply(Reply::NilArray), cx.engine.now());
    cx.engine.observer::<ClusterMode>().add_scan(wait, scan, now);
    cx.engine.request_timer(now);
    Ok(Flow::Blocked)
}

impl ClusterMode {
    fn add_scan(&mut self, wait: WaitId, scan: SlotScan, now: Millis) {
        self.scans.push_back((wait, scan));
        self.next_slice = now;
    }
}

impl Observer for ClusterMode {
    /// Continues the oldest scan.
    fn timers_run(&mut self, engine: &mut Engine) {
        let now = engine.now();
        let Some((_, scan)) = self.scans.front_mut().filter(|_| self.next_slice <= now) else { return };
        self.next_slice = Millis(now.0 + PAUSE_MS);
        if scan.advance(engine, SLICE_US)
            && let Some((wait, scan)) = self.scans.pop_front()
        {
            engine.depend_on_all_keys();
            engine.reply_to_blocked_client(wait, &scan.into_reply());
        }
    }

    fn next_timer(&self) -> Option<Millis> {
        (!self.scans.is_empty()).then_some(self.next_slice)
    }

    fn client_left(&mut self, session: &Session) {
        self.scans.retain(|(wait, _)| wait.client != session.id);
    }
}
