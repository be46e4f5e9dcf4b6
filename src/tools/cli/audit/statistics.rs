//! [`NameStatistics`]: what the audit has seen of one name, and its verdict.

use super::action::{Form, Owner, OwnerId, Ttl};
use super::event::{Client, Event, Example};
use super::finding::{Finding, Rule};
use crate::lock::Verdict;
use crate::lock::recognition::usage::{Usage, Use};

/// A pattern that is rarer than this, and not the usual one, may be an operator who repairs a lock by hand.
const PATTERN_COUNT_MIN: u64 = 3;

#[derive(Clone, Default)]
pub(super) struct NameStatistics {
    pub(super) has_lock_name: bool,
    /// Redisson or LOCK uses it.
    pub(super) has_lock_format: bool,
    pub(super) is_renewed: bool,
    pub(super) keys: u64,
    /// The attempts that succeed in the model.
    pub(super) grants: u64,
    /// The grants that the traffic has confirmed.
    pub(super) holds: u64,
    pub(super) releases: u64,
    pub(super) refusals: u64,
    /// The shortest lease of a grant.
    pub(super) lease_ms: Option<i64>,
    /// The longest lease that an attempt or a renewal has asked for.
    pub(super) longest_lease_ms: Option<i64>,
    pub(super) longest_hold_ms: Option<i64>,
    usage: Usage,
    has_checked_release: bool,
    data_uses: u64,
    /// Grants that have turned out to be refusals, and that `usage` still counts.
    retracted: u64,
    owners: Owners,
    /// Some owners that have released a hold, and whether one of them has taken a lock again.
    released: [OwnerId; 8],
    reuses_owners: bool,
    /// Here, `is_certain` only says that the model was sure.
    noted: Vec<Finding>,
}

#[derive(Clone, Default)]
enum Owners {
    #[default]
    None,
    One {
        owner: Owner,
        first: Box<Example>,
        has_several_hosts: bool,
    },
    Several,
}

impl Owners {
    fn add(&mut self, owner: Owner, client: &Client, example: impl FnOnce() -> Example) {
        match self {
            Self::None => *self = Self::One { owner, first: Box::new(example()), has_several_hosts: false },
            Self::One { owner: known, first, has_several_hosts } if *known == owner => {
                *has_several_hosts |= !first.client.shares_host(client);
            }
            _ => *self = Self::Several,
        }
    }

    fn absorb(&mut self, other: &Self) {
        match other {
            Self::None => {}
            Self::One { owner, first, .. } => self.add(*owner, &first.client, || *first.clone()),
            Self::Several => *self = Self::Several,
        }
    }
}

/// How the keys of a name are used. Only rows of one style are merged, so that a lock does not make the data beside it
/// certain, and the data do not hide the lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Style {
    LockFormat,
    Data { has_lock_name: bool },
    LeftToExpire { has_lock_name: bool },
    LockName,
    CheckedRelease,
    Other,
}

impl NameStatistics {
    pub(super) fn new(has_lock_name: bool) -> Self {
        Self { has_lock_name, ..Self::default() }
    }

    pub(super) fn count(&mut self, what: Use) {
        self.usage.count(what);
        self.releases += u64::from(matches!(what, Use::Release | Use::CheckedRelease));
        self.has_checked_release |= what == Use::CheckedRelease;
        self.data_uses += u64::from(what == Use::Data);
    }

    pub(super) fn count_grant(&mut self, owner: Owner, event: &Event<'_>) {
        match self.retracted {
            0 => self.count(Use::Take),
            _ => self.retracted -= 1,
        }
        // An owner of Redisson is a thread, so it has only one hold of a key at a time.
        self.reuses_owners |= owner.form != Form::Redisson && self.released.contains(&owner.id);
        self.owners.add(owner, event.client, || event.example(None));
    }

    pub(super) fn retract_grant(&mut self, was_counted: bool) {
        self.grants -= 1;
        self.holds -= u64::from(was_counted);
        self.refusals += 1;
        self.retracted += 1;
    }

    pub(super) fn remember_released(&mut self, owner: Option<Owner>) {
        if let Some(Owner { id, .. }) = owner {
            self.released[usize::from(id[0]) % self.released.len()] = id;
        }
    }

    pub(super) fn count_asked_lease(&mut self, ttl: Ttl) {
        if let Ttl::Ms(ms) = ttl {
            self.longest_lease_ms = self.longest_lease_ms.max(Some(ms));
        }
    }

    pub(super) fn count_lease(&mut self, ttl: Ttl) {
        self.count_asked_lease(ttl);
        if let Ttl::Ms(ms) = ttl {
            self.lease_ms = Some(ms.min(self.lease_ms.unwrap_or(ms)));
        }
    }

    pub(super) fn count_duration(&mut self, held_ms: i64) {
        // The server's clock may have been set back.
        self.longest_hold_ms = self.longest_hold_ms.max(Some(held_ms.max(0)));
    }

    pub(super) fn note(&mut self, rule: Rule, is_sure: bool, example: impl FnOnce() -> Example) {
        add_finding(&mut self.noted, (rule, is_sure), 1, example);
    }

    pub(super) fn has_noted(&self, rule: Rule) -> bool {
        self.count_of(rule) > 0
    }

    pub(super) fn style(&self) -> Style {
        /// With fewer grants, the holders may simply not have finished yet.
        const GRANTS_MIN: u64 = 3;

        let has_lock_name = self.has_lock_name;
        match self {
            _ if self.has_lock_format => Style::LockFormat,
            _ if self.is_data() => Style::Data { has_lock_name },
            _ if self.grants >= GRANTS_MIN && !self.is_mostly_released() => Style::LeftToExpire { has_lock_name },
            _ if has_lock_name => Style::LockName,
            _ if self.has_checked_release => Style::CheckedRelease,
            _ => Style::Other,
        }
    }

    /// Adds the figures and findings of a name with the same style.
    pub(super) fn absorb(&mut self, other: &Self) {
        self.grants += other.grants;
        self.holds += other.holds;
        self.releases += other.releases;
        self.refusals += other.refusals;
        self.data_uses += other.data_uses;
        self.usage.absorb(other.usage);

        self.lease_ms = self.lease_ms.into_iter().chain(other.lease_ms).min();
        self.longest_lease_ms = self.longest_lease_ms.max(other.longest_lease_ms);
        self.longest_hold_ms = self.longest_hold_ms.max(other.longest_hold_ms);

        self.is_renewed |= other.is_renewed;
        self.reuses_owners |= other.reuses_owners;
        self.owners.absorb(&other.owners);
        for Finding { rule, is_certain, count, example } in &other.noted {
            add_finding(&mut self.noted, (*rule, *is_certain), *count, || example.clone());
        }
    }

    pub(super) fn verdict(&self) -> Verdict {
        if self.has_lock_format || self.has_lock_name { Verdict::Declared } else { self.usage.verdict() }
    }

    pub(super) fn is_data(&self) -> bool {
        self.data_uses > 0 && !self.usage.is_lock()
    }

    /// Whether clients use the name like a lock. With the name of a lock, one release is enough.
    pub(super) fn is_lock(&self) -> bool {
        self.has_lock_format
            || self.usage.is_lock()
            || self.has_lock_name && self.data_uses == 0 && self.is_mostly_released()
    }

    /// Whether the name is a lock, or may be one.
    pub(super) fn is_listed(&self) -> bool {
        let signs = [self.has_lock_name, self.data_uses == 0, self.is_mostly_released()];
        self.is_lock()
            || self.has_noted(Rule::NeverReleased)
            || self.grants > 0 && signs.into_iter().filter(|sign| *sign).count() >= 2
    }

    /// Worst first.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let is_certain_lock = self.is_lock() && self.verdict().is_certain();
        let mut findings = Vec::from_iter(self.constant_owner());
        for noted in self.noted.iter().filter(|noted| self.is_reported(noted)) {
            let kind = (noted.rule, noted.is_certain && is_certain_lock && self.is_conclusive(noted));
            add_finding(&mut findings, kind, noted.count, || noted.example.clone());
        }
        findings.sort_by_key(|finding| (!finding.is_certain, finding.rule));
        findings
    }

    fn is_mostly_released(&self) -> bool {
        self.releases > 0 && 2 * self.releases >= self.grants
    }

    fn count_of(&self, rule: Rule) -> u64 {
        self.noted.iter().filter(|noted| noted.rule == rule).map(|noted| noted.count).sum()
    }

    fn is_reported(&self, noted: &Finding) -> bool {
        match noted.rule {
            // A connection pool makes some releases of one kind look like the other. Both have the same remedy.
            Rule::PlainDel => noted.count > self.count_of(Rule::GetThenDel),
            Rule::GetThenDel => noted.count >= self.count_of(Rule::PlainDel),
            // No EXPIRE follows a refused SETNX, which the model may have taken for a grant.
            Rule::NoTtl => noted.count > self.count_of(Rule::TwoStep),
            Rule::DelAfterFailure => 10 * noted.count >= self.refusals,
            Rule::NearLease => !self.is_renewed,
            _ => true,
        }
    }

    fn is_conclusive(&self, noted: &Finding) -> bool {
        match noted.rule {
            // A process with one value for all its holds may release as a precaution, before its next attempt.
            Rule::Overlap | Rule::OutlivedLease => !self.reuses_owners,
            _ => noted.count >= PATTERN_COUNT_MIN || 2 * noted.count > self.releases,
        }
    }

    /// A long value may belong to one process, and hosts may agree on a time.
    fn constant_owner(&self) -> Option<Finding> {
        let Owners::One { owner, first, has_several_hosts } = &self.owners else { return None };
        let is_constant = owner.form == Form::Word || owner.form == Form::Token && *has_several_hosts;
        let finding =
            Finding { rule: Rule::ConstantOwner, is_certain: false, count: self.holds, example: *first.clone() };
        (is_constant && self.releases > 1).then_some(finding)
    }
}

fn add_finding(findings: &mut Vec<Finding>, kind: (Rule, bool), count: u64, example: impl FnOnce() -> Example) {
    match findings.iter_mut().find(|finding| (finding.rule, finding.is_certain) == kind) {
        Some(finding) => finding.count += count,
        None => findings.push(Finding { rule: kind.0, is_certain: kind.1, count, example: example() }),
    }
}
