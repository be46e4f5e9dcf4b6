//! The rules of the audit: how an action changes the model of one key, and which mistake it shows.
//!
//! The model can be wrong, because a key may have been taken before the audit began, and a request may arrive just at a
//! deadline. Such a hold is not *sure*, so it proves no overlap. If a script disagrees with the model, it is right.

use super::action::{Action, Form, Guard, Owner, OwnerId, Ttl};
use super::demand::Demand;
use super::event::{Event, Example, Holder, KeyRole};
use super::finding::Rule;
use super::statistics::NameStatistics;
use super::suspects::Suspects;
use crate::base::time::Millis;
use crate::lock::leases::overlap::{Grant, KeyClass, LateHolder, LostHold, LostHolds};
use crate::lock::recognition::usage::Use;
use crate::tools::cli::entry::exact_duration;
use std::rc::Rc;

/// So close to a deadline, the model cannot know whether the key had expired.
const EDGE_MS: i64 = 2;
/// Work that takes this part of its lease is close to losing it.
const CLOSE_PERCENT: i64 = 75;

struct Hold {
    /// `None` if a script has revealed the hold, but not which argument is its owner.
    owner: Option<Owner>,
    holder: Holder,
    since: Millis,
    lease: Lease,
    /// A script has stored it without NX, as scripts also do with data.
    is_stored: bool,
    /// Its TTL is still that of the script that took it. A client that needs several keys takes each with a provisional
    /// lease, and sets the final one when it has all of them.
    may_be_provisional: bool,
    is_in_transaction: bool,
}

enum Lease {
    /// Has the request that left the key without a TTL.
    Missing(Box<Example>),
    Until {
        deadline: Millis,
        length_ms: i64,
    },
}

impl Lease {
    fn new(ttl: Ttl, event: &Event<'_>) -> Self {
        match ttl {
            Ttl::Ms(length_ms) => Self::Until { deadline: Millis(event.time.0 + length_ms), length_ms },
            Ttl::None | Ttl::Kept => Self::Missing(Box::new(event.example(None))),
        }
    }
}

/// What is known about a key that has no hold in the model.
enum Vacancy {
    /// Nobody has taken it since then, so it is free once a lease has passed.
    UntouchedSince(Millis),
    FreeSince(Millis),
}

pub(super) struct Key {
    /// The index of its name.
    pub(super) row: usize,
    hold: Option<Hold>,
    vacancy: Vacancy,
    /// Whether a release has shown that the key is not stuck since before the audit.
    was_released: bool,
    demand: Demand,
    is_watched: bool,
    suspects: Option<Box<Suspects>>,
}

impl Key {
    pub(super) fn new(row: usize, untouched_since: Millis) -> Self {
        Self {
            row,
            hold: None,
            vacancy: Vacancy::UntouchedSince(untouched_since),
            was_released: false,
            demand: Demand::default(),
            is_watched: false,
            suspects: None,
        }
    }

    pub(super) fn is_held(&self) -> bool {
        self.hold.is_some()
    }

    /// Notes a key that looks stuck, or that still has no TTL, after the traffic from `start` to `end`.
    pub(super) fn finish(&self, row: &mut NameStatistics, start: Millis, end: Millis) {
        /// Until then, an EXPIRE may still follow.
        const GRACE_MS: i64 = 1000;

        let may_be_lock = row.verdict().is_certain() || self.demand.is_contended() && !row.is_data();
        if let Some(attempt) = self.demand.lasting(start, end).filter(|_| may_be_lock) {
            row.note(Rule::NeverReleased, false, || attempt);
        } else if let Some(Hold { lease: Lease::Missing(grant), .. }) = &self.hold
            && end.since(grant.time) > GRACE_MS
        {
            row.note(Rule::NoTtl, false, || *grant.clone());
        }
    }

    fn is_held_by(&self, owners: &[OwnerId]) -> bool {
        self.hold.as_ref().and_then(|hold| hold.owner).is_some_and(|owner| owners.contains(&owner.id))
    }
}

fn any_of(owners: &[OwnerId]) -> impl Fn(&[u8]) -> bool {
    move |lost| owners.iter().any(|owner| owner == lost)
}

/// One event on one key.
pub(super) struct Visit<'a> {
    pub(super) event: &'a Event<'a>,
    pub(super) key: &'a mut Key,
    pub(super) row: &'a mut NameStatistics,
    pub(super) lost: &'a mut LostHolds<Holder>,
}

impl Visit<'_> {
    pub(super) fn apply(&mut self, action: Action<'_>) {
        self.expire();
        match action {
            Action::Attempt(owner, ttl) => self.attempt(owner, ttl),
            Action::Store(owner, ttl, arguments) => self.store(owner, ttl, arguments),
            Action::Refusal(owners, field) => self.refuse(owners, field),
            Action::Probe(owners, field) => {
                if !self.come_back(owners) {
                    self.refuse(owners, field);
                }
            }
            Action::Check(owners) | Action::Mismatch(owners) if !self.key.is_held_by(owners) => {
                self.come_back(owners);
            }
            // Some libraries release after each failed attempt, so this one has probably failed.
            Action::Mismatch(_) => self.retract_unsure_hold(),
            Action::Release(guard) => self.release(guard),
            Action::Renew(owner, ttl, guard) => self.renew(owner, ttl, guard),
            Action::Extend(ttl) => self.set_ttl(ttl),
            Action::Overwrite(owner, ttl, guard) if self.key.is_held_by(&[owner.id]) => self.renew(None, ttl, guard),
            Action::TakeOver(owner) => self.grant(owner, Ttl::None, false),
            Action::Enter { owner, ttl, is_shared } => self.enter(owner, ttl, is_shared),
            Action::Leave(owner) if self.key.is_held_by(&[owner]) => self.end_hold(Use::Release),
            Action::Leave(_) => self.key.demand = Demand::default(),
            Action::Check(_) => {}
            Action::Read => self.read(),
            Action::Watch => self.key.is_watched = true,
            Action::Increment => {
                self.row.count(Use::Data);
                // With a counter as a lock, the client that counts to 1 is the holder.
                if !self.key.is_held() {
                    self.grant(Owner::new(b"1"), Ttl::None, false);
                }
            }
            Action::Overwrite(..) | Action::Consume => {
                self.row.count(Use::Data);
                self.key.hold = None;
                self.key.vacancy = Vacancy::UntouchedSince(self.event.time);
                self.key.demand = Demand::default();
            }
        }
    }

    /// Ends a hold of [`Action::Enter`]. An exclusive one has waited until the previous one ended.
    pub(super) fn count_entered_hold(&mut self, asked_at: Millis, is_shared: bool) {
        let since = match std::mem::replace(&mut self.key.vacancy, Vacancy::FreeSince(self.event.time)) {
            Vacancy::FreeSince(free_since) if !is_shared => asked_at.max(free_since),
            _ => asked_at,
        };
        self.row.grants += 1;
        self.row.holds += 1;
        self.row.count(Use::CheckedRelease);
        self.row.count_duration(self.event.time.since(since));
    }

    fn enter(&mut self, owner: OwnerId, ttl: Ttl, is_shared: bool) {
        self.row.has_lock_format = true;
        self.row.count_lease(ttl);
        if is_shared {
            // Redisson's writer may also read, which extends the key.
            self.set_ttl(ttl);
            self.succeed(owner, &self.holder(true));
        }
    }

    fn holder(&self, is_sure: bool) -> Holder {
        Holder {
            client: self.event.client.clone(),
            is_sure: Rc::new(is_sure.into()),
            is_counted: false,
            is_identified: false,
            has_renewed: false,
        }
    }

    /// Counts the present hold, now that the traffic has shown that it exists.
    fn count_hold(&mut self) {
        if let Some(hold) = self.key.hold.as_mut().filter(|hold| !hold.holder.is_counted) {
            hold.holder.is_counted = true;
            self.row.holds += 1;
        }
    }

    fn note(&mut self, rule: Rule) {
        self.row.note(rule, true, || self.event.example(None));
    }

    fn expire(&mut self) {
        if let Some(Hold { lease: Lease::Until { deadline, .. }, .. }) = self.key.hold
            && deadline < self.event.time
        {
            self.lose(deadline, true);
            self.key.vacancy = Vacancy::FreeSince(Millis(deadline.0 + EDGE_MS));
        }
    }

    /// Ends the hold without its holder, who may return.
    fn lose(&mut self, lost_at: Millis, is_sure: bool) {
        let Some(Hold { owner: Some(owner), mut holder, since, lease, .. }) = self.key.hold.take() else { return };
        let Lease::Until { length_ms: lease_ms, .. } = lease else { return };
        holder.is_sure.update(|was_sure| was_sure && is_sure);
        holder.is_identified = owner.may_identify_holder;
        let grant = Grant { owner: owner.id.into(), client: holder, at: since };
        let hold = LostHold { grant, is_shared: false, lease_ms, lost_at };
        self.key.suspects.get_or_insert_default().lost(hold.clone());
        let class = if self.row.is_listed() { KeyClass::Lock } else { KeyClass::Candidate };
        self.lost.lost(self.event.db as usize, self.event.key, hold, class);
    }

    fn erase_lost(&mut self, owners: &[OwnerId]) {
        self.lost.attempted(self.event.db as usize, self.event.key, any_of(owners));
    }

    fn retract_unsure_hold(&mut self) {
        if let Some(hold) = self.key.hold.take_if(|hold| !hold.holder.is_sure.get()) {
            self.row.retract_grant(hold.holder.is_counted);
            self.key.demand.collisions += 1;
            self.key.vacancy = Vacancy::UntouchedSince(self.event.time);
        }
    }

    fn refuse(&mut self, owners: &[OwnerId], field: Option<Owner>) {
        self.erase_lost(owners);

        // A script without arguments, such as one that only asks for the TTL, has no owner to store.
        if self.event.role == KeyRole::Main && !owners.is_empty() && !self.key.is_held_by(owners) {
            self.row.has_lock_format |= field.is_some_and(|owner| owner.form == Form::Redisson);
            self.row.refusals += 1;
            self.key.demand.add(self.event);
        }
    }

    fn attempt(&mut self, owner: Owner, ttl: Ttl) {
        let now = self.event.time;
        self.key.demand.add(self.event);
        self.row.count_asked_lease(ttl);

        if let Some(hold) = &self.key.hold {
            // A holder would not try again.
            hold.holder.is_sure.update(|was_sure| was_sure && hold.owner != Some(owner));
            self.row.refusals += 1;
            self.key.demand.collisions += 1;
            self.key.suspects.get_or_insert_default().refused(self.event);
            return self.erase_lost(&[owner.id]);
        }
        let is_sure = match self.key.vacancy {
            Vacancy::FreeSince(since) => now >= since,
            Vacancy::UntouchedSince(since) => matches!(ttl, Ttl::Ms(lease_ms) if now.since(since) > lease_ms),
        };
        self.grant(owner, ttl, is_sure);
    }

    fn store(&mut self, owner: Owner, ttl: Ttl, arguments: &[OwnerId]) {
        let is_new = !self.key.is_held_by(&[owner.id]) && !self.key.is_held_by(arguments);
        if is_new {
            // A waiter often enters just at the deadline. Then its script proves that the lease has expired.
            let is_due = matches!(self.key.hold, Some(Hold { lease: Lease::Until { deadline, .. }, .. })
                if deadline.since(self.event.time) <= EDGE_MS);
            self.lose(self.event.time, is_due);
            self.grant(owner, ttl, true);
            self.key.demand = Demand::default();
            self.count_hold();
        } else {
            self.prolong(Some(owner), ttl);
        }

        let hold = self.key.hold.as_mut().expect("it was just granted or prolonged");
        hold.is_stored |= is_new;
        hold.may_be_provisional = true;
    }

    fn grant(&mut self, owner: Owner, ttl: Ttl, is_sure: bool) {
        let hold = self.new_hold(Some(owner), ttl, is_sure);
        self.succeed(owner.id, &hold.holder);
        self.key.hold = Some(hold);
        self.row.count_grant(owner, self.event);
        if self.key.was_released {
            self.count_hold();
        }
    }

    fn new_hold(&mut self, owner: Option<Owner>, ttl: Ttl, is_sure: bool) -> Hold {
        self.row.grants += 1;
        self.row.count_lease(ttl);
        self.row.has_lock_format |= owner.is_some_and(|owner| owner.form == Form::Redisson);
        let (holder, lease) = (self.holder(is_sure), Lease::new(ttl, self.event));
        Hold {
            owner,
            holder,
            since: self.event.time,
            lease,
            is_stored: false,
            may_be_provisional: false,
            is_in_transaction: self.event.is_atomic,
        }
    }

    /// Makes `holder` the successor of the lost holds.
    fn succeed(&mut self, owner: OwnerId, holder: &Holder) {
        self.lost.granted(self.event.db as usize, self.event.key, &owner, false, holder, self.event.time);
        if let Some(suspects) = &mut self.key.suspects {
            suspects.granted(holder, self.event);
        }
    }

    fn set_ttl(&mut self, ttl: Ttl) {
        self.row.count_asked_lease(ttl);
        if let Some(hold) = self.key.hold.as_mut().filter(|_| ttl != Ttl::Kept) {
            hold.lease = Lease::new(ttl, self.event);
        }
    }

    /// Whether a write takes place. Corrects the model if the guard proves it wrong.
    fn passes(&mut self, guard: Guard<'_>) -> bool {
        match guard {
            Guard::IfOwner(owner) if !self.key.is_held_by(&[owner]) => {
                // The request may come from a holder that the model does not know.
                if !self.lost.concerns(self.event.key) {
                    self.retract_unsure_hold();
                }
                self.come_back(&[owner]);
                return self.key.hold.as_ref().is_some_and(|hold| hold.owner.is_none());
            }
            Guard::Passed(owners) if !self.key.is_held_by(owners) => {
                self.erase_lost(owners);
                if let Some(hold) = &mut self.key.hold {
                    hold.owner = None;
                }
            }
            Guard::Passed(_) => self.key.hold.iter().for_each(|hold| hold.holder.is_sure.set(true)),
            _ => {}
        }
        true
    }

    fn is_blind(&self, guard: Guard<'_>) -> bool {
        matches!(guard, Guard::None) && !(self.key.is_watched && self.event.is_atomic)
    }

    fn renew(&mut self, owner: Option<Owner>, ttl: Ttl, guard: Guard<'_>) {
        if !self.passes(guard) {
            return;
        }
        let (is_blind, is_proven) = (self.is_blind(guard), matches!(guard, Guard::Passed(_)));
        if let Some(owner) = owner.filter(|owner| is_blind && !self.key.is_held_by(&[owner.id])) {
            self.come_back(&[owner.id]);
        }
        if is_proven && ttl != Ttl::Kept {
            self.reveal_holder(owner.or(self.event.token), ttl);
        }
        self.count_hold();

        let Some(hold) = &mut self.key.hold else { return };
        // Neither the first TTL of a hold nor the one that replaces a provisional lease is a renewal.
        let is_first = matches!((&hold.lease, ttl), (Lease::Missing(_), Ttl::Ms(_)));
        let is_final =
            std::mem::take(&mut hold.may_be_provisional) && is_blind && self.event.is_atomic && owner.is_none();
        if is_first || is_final {
            if is_first && !(hold.is_in_transaction && self.event.is_atomic) {
                self.note(Rule::TwoStep);
            }
            self.row.count_lease(ttl);
            return self.set_ttl(ttl);
        }

        match (&hold.lease, ttl) {
            // A holder that shortens its lease has finished, and leaves the key to expire.
            (Lease::Until { deadline, .. }, Ttl::Ms(ms)) if ms + EDGE_MS < deadline.since(self.event.time) => {
                self.key.demand = Demand::default();
            }
            _ => hold.holder.has_renewed = true,
        }
        if is_blind {
            self.note(Rule::BlindRenewal);
        }
        self.prolong(owner, ttl);
    }

    /// A renewal has passed its check, so its sender holds the lock, perhaps since before the audit.
    fn reveal_holder(&mut self, owner: Option<Owner>, ttl: Ttl) {
        let holder = self.holder(true);
        match &mut self.key.hold {
            None => self.key.hold = Some(self.new_hold(owner, ttl, true)),
            // The model had given the lock to a client that was refused, such as a standby.
            Some(hold) if hold.owner.is_none() && !hold.holder.is_counted => {
                hold.holder.is_sure.set(false);
                hold.holder = holder;
                hold.owner = owner;
            }
            Some(_) => {}
        }
    }

    fn prolong(&mut self, owner: Option<Owner>, ttl: Ttl) {
        let Some(hold) = &mut self.key.hold else { return };
        hold.owner = owner.or(hold.owner);
        self.row.is_renewed |= matches!(ttl, Ttl::Ms(_));
        self.row.count_duration(self.event.time.since(hold.since));
        if let Some(suspects) = &mut self.key.suspects {
            suspects.reader = None;
        }
        self.set_ttl(ttl);
    }

    fn release(&mut self, guard: Guard<'_>) {
        if self.is_blind(guard) {
            return self.delete();
        }

        let how = if self.compares_owner(guard) { Use::CheckedRelease } else { Use::Release };
        if self.passes(guard) {
            self.end_hold(how);
        }
    }

    /// Whether the request names both the key and its holder, as only the release of a lock does.
    fn compares_owner(&self, guard: Guard<'_>) -> bool {
        let Some(owner) = self.key.hold.as_ref().and_then(|hold| hold.owner) else { return false };
        let names_owner = match guard {
            Guard::IfOwner(id) => id == owner.id,
            Guard::Passed(ids) => ids.contains(&owner.id),
            Guard::None | Guard::Hidden => false,
        };
        names_owner && owner.may_identify_holder && self.event.role != KeyRole::Computed
    }

    /// A DEL that checks no owner.
    fn delete(&mut self) {
        let (event, hold) = (self.event, self.key.hold.as_ref());
        let holder = hold.map(|hold| &hold.holder.client);
        let (mut rule, mut late) = (Rule::PlainDel, None);
        if let Some(suspects) = &mut self.key.suspects {
            if suspects.has_read(event.client, holder) {
                rule = Rule::GetThenDel;
            }
            match suspects.deleted_after_refusal(event, holder) {
                Some(example) => self.row.note(Rule::DelAfterFailure, false, || example),
                None => late = suspects.returned(event, holder),
            }
        }
        let is_data = hold.is_some_and(|hold| hold.is_stored) && !self.row.has_lock_name;
        if hold.is_some() || late.is_some() {
            self.note(rule);
        }
        if let Some(late) = late {
            self.note_late(&late, Use::Release, false);
        }
        self.end_hold(if is_data { Use::Data } else { Use::Release });
    }

    fn read(&mut self) {
        let holder = self.key.hold.as_ref().map(|hold| &hold.holder.client);
        let suspects = self.key.suspects.get_or_insert_default();
        let begins_release = self.key.is_watched || self.row.has_noted(Rule::GetThenDel);
        if suspects.read(self.event, holder)
            && begins_release
            && let Some(late) = suspects.returned(self.event, holder)
        {
            self.note_late(&late, Use::Release, false);
        }
    }

    fn end_hold(&mut self, how: Use) {
        self.key.vacancy = Vacancy::FreeSince(self.event.time);
        self.key.was_released = true;
        self.key.demand = Demand::default();
        self.count_hold();

        let Some(hold) = self.key.hold.take() else { return };
        let held_ms = self.event.time.since(hold.since);
        self.row.count(how);
        self.row.count_duration(held_ms);
        self.row.remember_released(hold.owner);
        match hold.lease {
            Lease::Missing(grant) => self.row.note(Rule::NoTtl, hold.owner.is_some(), || *grant),
            Lease::Until { length_ms, .. } if 100 * held_ms >= CLOSE_PERCENT * length_ms => {
                self.row.note(Rule::NearLease, false, || self.event.example(Some(describe_hold(held_ms, length_ms))));
            }
            Lease::Until { .. } => {}
        }
    }

    /// Returns whether one of the owners had lost its hold.
    fn come_back(&mut self, owners: &[OwnerId]) -> bool {
        let now = self.event.time;
        let Some(late) = self.lost.returned(self.event.db as usize, self.event.key, any_of(owners), now) else {
            return false;
        };

        let are_sure = late.successor.iter().chain([&late.hold.grant]).all(|grant| grant.client.is_sure.get());
        let how = if late.hold.grant.client.is_identified { Use::CheckedRelease } else { Use::Release };
        self.note_late(&late, how, are_sure && now.since(late.hold.lost_at) >= EDGE_MS);
        true
    }

    fn note_late(&mut self, late: &LateHolder<Holder>, how: Use, is_proven: bool) {
        let Holder { is_counted, has_renewed, .. } = late.hold.grant.client;
        self.row.holds += u64::from(!is_counted);
        self.row.count(how);
        self.row.count_duration(late.took_ms());
        self.key.demand = Demand::default();

        let rule = if late.successor.is_some() { Rule::Overlap } else { Rule::OutlivedLease };
        self.row.note(rule, is_proven, || {
            let mut detail = if has_renewed {
                let pause = exact_duration(late.since_renewal_ms().unwrap_or(late.took_ms()));
                let lease = exact_duration(late.hold.lease_ms);
                format!("The holder returned {pause} after its last renewal, and its lease was {lease}.")
            } else {
                describe_hold(late.took_ms(), late.hold.lease_ms)
            };
            if let Some((next, overlap_ms)) = late.successor.as_ref().zip(late.overlap_ms()) {
                detail +=
                    &format!(" {} had acquired the lock {} earlier.", next.client.client, exact_duration(overlap_ms));
            }
            Example { has_renewed, ..self.event.example(Some(detail)) }
        });
    }
}

fn describe_hold(held_ms: i64, lease_ms: i64) -> String {
    format!("The holder returned after {}, and its lease was {}.", exact_duration(held_ms), exact_duration(lease_ms))
}
