//! [`Rotation`]: chooses the subscriber that gets the next turn of one lock.
//!
//! That is the one whose caller has waited longest, as far as the server knows. On Redis, all processes have the same
//! chance instead, and two rules keep any process from faring much worse here:
//!
//! - After a turn that the expected caller has not used, the next one goes to the subscriber whose last turn is the
//!   oldest. So while callers give up, as in an overload, the processes simply alternate.
//! - The same goes for a subscriber that was passed over for [`TURN_ROUNDS_MAX`] times as many turns as there are
//!   subscribers. This rule depends on no guess.

use super::callers::Place;
use crate::base::limits::TURN_ROUNDS_MAX;
use crate::lock::libraries::turns::{Backoff, SubscriptionId};
use crate::protocol::request::ClientId;
use std::collections::BTreeMap;

/// A subscription to the channel of a lock.
pub(crate) struct Subscriber {
    pub(crate) id: SubscriptionId,
    pub(crate) client: ClientId,
    /// The database of its connection. All databases share the channel.
    pub(crate) db: usize,
}

/// The subscriptions that get the message of a release.
pub(crate) struct Audience {
    pub(in crate::lock) chosen: SubscriptionId,
    /// In ascending order. They have missed a turn or use another database, so they get each message, as on Redis.
    without_turns: Vec<SubscriptionId>,
}

impl Audience {
    pub(crate) fn contains(&self, subscription: SubscriptionId) -> bool {
        subscription == self.chosen || self.without_turns.binary_search(&subscription).is_ok()
    }
}

/// The sleeping callers in the process of a subscriber.
pub(super) enum Line {
    /// No turn has shown its process yet.
    Unknown,
    Empty,
    Begins(Place),
}

/// The claim of a subscriber to the next turn. The smallest wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    /// With the number of its last turn.
    Overdue(u64),
    /// Its turn will show its process.
    Unknown,
    Waiting(Place),
    /// It has only just subscribed, so its caller may not sleep yet.
    New,
}

#[derive(Default)]
pub(super) struct Rotation {
    /// The subscribers at the last turn.
    members: BTreeMap<SubscriptionId, Member>,
    /// Counts the turns.
    turn: u64,
    was_guess_wrong: bool,
}

struct Member {
    client: ClientId,
    /// The last turn at which it has got the message, or had not subscribed yet.
    last_turn: u64,
    backoff: Backoff,
}

impl Rotation {
    /// Chooses among the subscribers of a lock in `db`, which come in ascending order; `None` if all get the message.
    pub(super) fn choose(
        &mut self,
        db: usize,
        subscribers: impl Iterator<Item = Subscriber>,
        line_of: impl Fn(ClientId) -> Line,
    ) -> Option<Audience> {
        let mut earlier = std::mem::take(&mut self.members);
        let newest = earlier.last_key_value().map(|(id, _)| *id);
        let mut without_turns = Vec::new();
        for Subscriber { id, client, db: its_db } in subscribers {
            let new = || Member { client, last_turn: self.turn, backoff: Backoff::default() };
            let member = earlier.remove(&id).unwrap_or_else(new);
            if its_db != db || !member.backoff.is_due() {
                without_turns.push(id);
            }
            self.members.extend((its_db == db).then_some((id, member)));
        }

        let claims = self.members.iter().filter_map(|(id, member)| {
            self.claim(member, line_of(member.client), newest < Some(*id)).map(|claim| (claim, *id))
        });
        let audience = claims.min().map(|(_, chosen)| Audience { chosen, without_turns });

        // The guess counts as wrong until the expected caller has come.
        (self.turn, self.was_guess_wrong) = (self.turn + 1, audience.is_some());
        for (id, member) in &mut self.members {
            if audience.as_ref().is_none_or(|audience| audience.contains(*id)) {
                member.last_turn = self.turn;
                member.backoff.skipped();
            }
        }
        audience
    }

    fn claim(&self, member: &Member, line: Line, is_new: bool) -> Option<Claim> {
        let is_overdue = self.turn - member.last_turn >= TURN_ROUNDS_MAX * self.members.len() as u64;
        match line {
            _ if !member.backoff.is_due() => None,
            Line::Empty if !is_overdue => None,
            Line::Unknown if is_new => Some(Claim::New),
            Line::Unknown if !is_overdue && !self.was_guess_wrong => Some(Claim::Unknown),
            Line::Begins(place) if !is_overdue && !self.was_guess_wrong => Some(Claim::Waiting(place)),
            _ => Some(Claim::Overdue(member.last_turn)),
        }
    }

    /// Event: a sleeping caller has taken the lock in the turn of `chosen`. Returns the connection of that subscriber.
    pub(super) fn used(&mut self, chosen: SubscriptionId, was_expected: bool) -> Option<ClientId> {
        self.was_guess_wrong = !was_expected;
        let member = self.members.get_mut(&chosen)?;
        member.backoff = Backoff::default();
        Some(member.client)
    }

    /// Event: nobody has taken the lock in the turn of `chosen`.
    pub(super) fn missed(&mut self, chosen: SubscriptionId) {
        self.members.entry(chosen).and_modify(|member| member.backoff.missed());
    }

    pub(super) fn client(&self, subscription: SubscriptionId) -> Option<ClientId> {
        self.members.get(&subscription).map(|member| member.client)
    }
}
