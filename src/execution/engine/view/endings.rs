//! Decides how a hold has ended, and tells the history, the log of slow locks and the log.
//!
//! No command says that it forces a release, and the holder may release its lock on any connection of its pool. So the
//! server compares the two clients, and checks whether the request names the owner.

use super::clients::process_of;
use super::{LockView, ViewMut};
use crate::base::time::Millis;
use crate::database::keyspace::HoldEnd;
use crate::execution::engine::Call;
use crate::lock::format::removed_owner;
use crate::lock::leases::clients::{ClientLabel, MIGRATE_CLIENT_NAME, UNLOCK_CLIENT_NAME};
use crate::lock::leases::extras::HoldNote;
use crate::lock::leases::hold_end::EndReason;
use crate::lock::native::revocation::placeholder;
use crate::lock::recognition::logged_key::logged_key;
use crate::lock::view::activity::{EndDetails, Stored};
use crate::lock::view::history::{LateReport, NewEntry, Outcome, Participants};
use crate::lock::view::owner::may_release_unnamed;
use crate::lock::view::slow::{Owner, SlowEntry, SlowKind};
use crate::lock::{Verdict, is_revoked, quoted};

/// The name of the connections on which the page releases locks. Each release on such a connection is forced.
pub(crate) const PAGE_CLIENT_NAME: &[u8] = b"http-release";

/// Whether the client is the dashboard or `holdfast unlock`, which name the owners of other clients.
fn is_operator(client: &ClientLabel) -> bool {
    client.name == PAGE_CLIENT_NAME || client.name == UNLOCK_CLIENT_NAME
}

/// A hold that has just ended.
pub(super) struct Ending<'a> {
    pub(super) key: &'a [u8],
    /// Empty if a library has removed it before the key, or if the format is unknown.
    pub(super) owner: &'a [u8],
    pub(super) end: HoldEnd,
    pub(super) details: EndDetails,
}

impl Ending<'_> {
    fn owner(&self) -> Owner {
        Owner { name: self.owner.to_vec(), source: self.details.source }
    }

    /// Whether `call`, which has released the lock, comes from another program than the holder.
    fn is_forced(&self, call: Call<'_>, Participants { holder, ended_by }: &Participants) -> bool {
        // Redisson's own release removes the owner before the key.
        let had_holder =
            !self.owner.is_empty() || self.details.stored != Stored::Lock || ended_by.as_ref().is_some_and(is_operator);
        let Some(ender) = ended_by.as_ref().filter(|_| had_holder) else { return false };
        // Any client may be the holder of a copied lock.
        let holder = holder.as_ref().map(|holder| if holder.name == MIGRATE_CLIENT_NAME { ender } else { holder });
        let is_same_program =
            |holder: &ClientLabel| (&holder.user, holder.library_hash) == (&ender.user, ender.library_hash);
        let is_other_process = || holder.is_none_or(|holder| process_of(holder) != process_of(ender));
        if is_operator(ender) {
            return true;
        }
        if !self.owner.is_empty() && call.argv.contains(&self.owner) {
            return holder.is_some_and(|holder| !is_same_program(holder));
        }
        let is_script = call.row.spec.name.starts_with("eval");
        match self.details.stored {
            Stored::Lock | Stored::SharedLock if is_script && may_release_unnamed(self.owner) => is_other_process(),
            Stored::Lock | Stored::SharedLock => true,
            // Any program may replace its data, or remove the last element.
            Stored::Other if !matches!(call.row.spec.name, "del" | "unlink") => false,
            // Some libraries release their own lock with DEL.
            Stored::String | Stored::Other => is_other_process(),
            Stored::UnlistedString => false,
        }
    }
}

impl ViewMut<'_> {
    /// `call` is the request that has ended the hold, if there is one.
    pub(super) fn hold_ended<'a>(&mut self, mut ending: Ending<'a>, call: Option<Call<'a>>) {
        let EndDetails { mut hold, note, stored, is_by_holder, .. } = ending.details;
        self.observation.attempts.hold_ended(ending.key, hold.ended);

        // Some scripts remove the owner before the key, but have it among their arguments.
        let argument = || removed_owner(call?.argv, stored == Stored::Lock);
        if ending.owner.is_empty() && stored == Stored::Other {
            ending.owner = argument().unwrap_or_default();
        }
        let reason = note.and_then(|note| note.end_reason);
        let mut outcome = Outcome::of(ending.end, note);
        match call.filter(|_| outcome == Outcome::Released && reason != Some(EndReason::Planned)) {
            None => hold.ended_by = 0,
            Some(call) if call.row.spec.name == "lockrevoke" => {
                outcome = Outcome::Revoked;
                let participants = self.read().participants(&hold);
                self.report_intervention("revoked", &ending, call, &participants);
            }
            Some(_) if is_by_holder => {}
            Some(call) => {
                let participants = self.read().participants(&hold);
                if ending.is_forced(call, &participants) {
                    outcome = Outcome::Forced;
                    self.report_intervention("released by force", &ending, call, &participants);
                }
            }
        }
        if ending.owner.is_empty() && stored == Stored::Lock {
            ending.owner = argument().unwrap_or_default();
        }
        let Ending { key, owner, .. } = ending;
        if is_revoked(owner) {
            // The hold has got its entry when it was revoked.
            self.observation.history.set_blocked_until(hold.db, key, owner, hold.ended);
            if outcome != Outcome::Forced {
                return;
            }
        } else {
            self.note_slow_ending(&ending, outcome);
        }
        let is_unconfirmed = ending.details.is_unconfirmed();
        let is_awaited = || self.observation.attempts.of(hold.db, key).next().is_some();
        let note = match stored {
            // The reader gets its entry when its hold key ends. But an operator must find the intervention.
            Stored::SharedLock if outcome != Outcome::Forced => return,
            // The waiters of a reader are noted at the hash of its lock.
            Stored::Lock => note.or_else(|| is_awaited().then(HoldNote::default)),
            // Nobody has waited for it, so nothing suggests that it was a lock.
            _ if is_unconfirmed && note.is_none() => return,
            _ => note,
        };

        let entry = NewEntry { key, owner, hold, note, outcome, is_unconfirmed };
        let participants = (!entry.is_routine()).then(|| Box::new(self.read().participants(&hold)));
        self.observation.history.add(entry, participants);
        if outcome.may_leave_placeholder()
            && let Some(lease_end) = self.state.revocable_lease(hold.db, key, &placeholder(owner))
        {
            self.observation.history.set_blocked_until(hold.db, key, owner, lease_end.at);
        }
    }

    /// Reports a lock that was held for long, and a lease that has expired. A client may let a string expire on
    /// purpose.
    fn note_slow_ending(&mut self, ending: &Ending<'_>, outcome: Outcome) {
        let (EndDetails { hold, stored, .. }, slow_ms) = (ending.details, self.observation.slow_ms);
        let is_confirmed = match ending.end {
            HoldEnd::Released => !ending.details.is_unconfirmed(),
            HoldEnd::Expired => !ending.details.is_awaited_string,
        };
        let is_lock = is_confirmed && !matches!(stored, Stored::SharedLock | Stored::UnlistedString);
        let has_lease = stored == Stored::Lock;
        let (is_slow, has_expired) = (is_lock && hold.held_ms >= slow_ms, ending.end == HoldEnd::Expired);
        let is_by_rule = matches!(outcome, Outcome::Forgotten | Outcome::MaxHold);
        if !is_slow && !is_by_rule && (!has_expired || !has_lease || slow_ms == i64::MAX) {
            return;
        }
        let slow = SlowEntry {
            kind: SlowKind::Hold,
            db: hold.db,
            key: ending.key.into(),
            logged_key: logged_key(ending.key, ending.details.verdict, &self.known.names),
            owner: ending.owner(),
            verdict: ending.details.verdict,
            stuck: None,
            began: Millis(hold.ended.0 - hold.held_ms),
            end: Some((hold.ended, outcome.name())),
            client: self.read().find_label(hold.client),
        };
        match outcome {
            Outcome::Forgotten => slow.log_forgotten(hold.ended),
            Outcome::MaxHold => slow.log_max_hold(hold.ended),
            _ if has_expired && has_lease => slow.log_expiry(hold.ended),
            _ => {}
        }
        if is_slow {
            self.own.slow.add_ended(slow, hold.ended);
        }
    }

    /// Reports the holders that have returned with `call`.
    pub(super) fn report_late_holders(&mut self, call: Option<Call<'_>>) {
        for ((db, key), late) in std::mem::take(&mut self.observation.late_holders) {
            let caller = call.and_then(|call| self.read().label(call.client.session.id));
            if caller.as_ref().is_some_and(is_operator) {
                continue;
            }
            let client = self.read().find_label(late.hold.grant.client.id).or(caller);
            let next_client = late.successor.as_ref().and_then(|next| self.read().find_label(next.client.id));

            let has_lock_format = late.hold.grant.client.has_lock_format;
            let verdict = if has_lock_format { Verdict::Declared } else { self.known.judge_name(&key) };

            let report = LateReport { late, client, next_client };
            report.log(&key, verdict, &self.known.names, self.state.locks.watchdog());
            self.observation.late_holder_confirmed(db, &key, report);
        }
    }

    /// Counts and logs that somebody other than its holder has ended a hold. Unlike other lines about locks, this one
    /// has no rate limit.
    fn report_intervention(&mut self, what: &str, ending: &Ending<'_>, call: Call<'_>, clients: &Participants) {
        let Participants { holder, ended_by } = clients;

        // Any host may delete a cache entry or a token. But what an operator has done is no guess.
        let verdict = ending.details.verdict;
        if !verdict.is_certain() && !ended_by.as_ref().is_some_and(is_operator) {
            return;
        }

        if verdict.is_certain() && !is_revoked(ending.owner) {
            self.observation.stats.count_forced(ending.key, 1, ending.details.hold.ended);
        }

        let seconds = ending.details.hold.held_ms as f64 / 1000.0;
        let key = quoted(&logged_key(ending.key, verdict, &self.known.names));
        let owner = quoted(&ending.owner().redacted());
        let holder = holder.as_ref().map_or(String::new(), |client| format!(", {client}"));
        let culprit = ended_by.as_ref().map_or(String::new(), |client| culprit(call, client));
        if ending.details.is_unconfirmed() {
            tracing::warn!(
                "Key {key}, which is not known to be a lock, was deleted: {culprit}. Its value was {owner}{holder}"
            );
        } else {
            tracing::warn!("Lock {key} was {what} after {seconds:.1} s: {culprit}. Its owner was {owner}{holder}");
        }
    }
}

impl LockView<'_> {
    /// `call` has emptied a database with `count` locks.
    pub(super) fn locks_flushed(self, db: usize, count: usize, call: Option<Call<'_>>) {
        if let Some((call, client)) = call.and_then(|call| Some((call, self.label(call.client.session.id)?))) {
            tracing::warn!("All locks of database {db} ({count}) were released by force: {}", culprit(call, &client));
        }
    }
}

fn culprit(call: Call<'_>, client: &ClientLabel) -> String {
    format!("{} of user {}, {client}", call.row.full_name.to_ascii_uppercase(), quoted(client.user_name()))
}
