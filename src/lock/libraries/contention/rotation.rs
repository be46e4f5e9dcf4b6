//! [`Rotation`]: chooses the subscriber that gets the next turn of one lock.
//!
//! That is the one whose caller has waited longest, as far as the server knows. On Redis, all processes have the same
//! chance instead, and two rules keep any process from faring much worse here:
//!
//! - After a turn that the expected caller has not used, the next one goes to the subscriber that was passed over most
//!   often. So while callers give up, as in an overload, the processes simply alternate.
//! - The same goes for a subscriber that was passed over for [`TURN_ROUNDS_MAX`] times as many turns as there are
//!   subscribers. This rule does not depend on the lines.
//!
//! Redisson unsubscribes whenever the last caller of a process gives up, and may subscribe on another connection for
//! the next one. So a subscription continues the count of the earlier ones of its process.

use super::callers::{Callers, Place};
use super::processes::Processes;
use crate::base::limits::TURN_ROUNDS_MAX;
use crate::base::time::Millis;
use crate::lock::libraries::turns::{Backoff, SubscriptionId};
use crate::protocol::request::ClientId;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A lock remembers so many subscribers that have left without a message.
const ABSENTEES_MAX: usize = 256;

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
    /// In ascending order. They have missed turns or use another database, so they get each message, as on Redis.
    without_turns: Vec<SubscriptionId>,
}

impl Audience {
    pub(crate) fn contains(&self, subscription: SubscriptionId) -> bool {
        subscription == self.chosen || self.without_turns.binary_search(&subscription).is_ok()
    }
}

/// The sleeping callers in the process of a subscriber.
enum Line {
    /// No turn has shown its process yet.
    Unknown,
    Empty,
    Begins(Place),
}

/// The claim of a subscriber to the next turn. The smallest wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    /// With [`Member::passed`].
    Overdue(Reverse<u64>),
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
    /// The members that have left after they were passed over, oldest first.
    absentees: Vec<Member>,
    was_guess_wrong: bool,
}

struct Member {
    client: ClientId,
    /// The turns for which its process has waited since its last message.
    passed: u64,
    backoff: Backoff,
}

impl Rotation {
    /// Chooses among the subscribers of a lock in `db`, which come in ascending order; `None` if all get the message.
    pub(super) fn choose(
        &mut self,
        db: usize,
        subscribers: impl Iterator<Item = Subscriber>,
        (processes, callers): (&Processes, &Callers),
        now: Millis,
    ) -> Option<Audience> {
        let newest = self.members.last_key_value().map(|(id, _)| *id);
        let subscribers: Vec<_> = subscribers.collect();
        self.update_members(subscribers.iter().filter(|it| it.db == db), processes);

        let (mut claims, mut without_turns) = (Vec::new(), Vec::new());
        for Subscriber { id, client, .. } in subscribers {
            match self.members.get(&id).filter(|it| it.backoff.is_due() && processes.has_budget(client, now)) {
                Some(member) => {
                    let line = processes.of(client).map_or(Line::Unknown, |process| {
                        callers.first_place(process).map_or(Line::Empty, Line::Begins)
                    });
                    claims.extend(self.claim(member, line, newest < Some(id)).map(|claim| (claim, id)));
                }
                None => without_turns.push(id),
            }
        }
        let audience = claims.into_iter().min().map(|(_, chosen)| Audience { chosen, without_turns });

        // The guess counts as wrong until the expected caller has come.
        self.was_guess_wrong = audience.is_some();
        for (id, member) in &mut self.members {
            if audience.as_ref().is_none_or(|audience| audience.contains(*id)) {
                member.passed = 0;
                member.backoff.skipped();
            } else {
                member.passed += 1;
            }
        }
        audience
    }

    /// Makes these subscribers the members.
    fn update_members<'a>(&mut self, subscribers: impl Iterator<Item = &'a Subscriber>, processes: &Processes) {
        let (mut earlier, mut joining) = (std::mem::take(&mut self.members), Vec::new());
        for subscriber in subscribers {
            match earlier.remove_entry(&subscriber.id) {
                Some(member) => self.members.extend([member]),
                None => joining.push(subscriber),
            }
        }

        // First, because a process may have left and returned since the last turn.
        self.absentees.extend(earlier.into_values().filter(|member| member.passed > 0));
        self.absentees.drain(..self.absentees.len().saturating_sub(ABSENTEES_MAX));

        let overdue = TURN_ROUNDS_MAX * (self.members.len() + joining.len()) as u64;
        for &Subscriber { id, client, .. } in joining {
            // An unknown connection may belong to any absentee, but must not pass a member that is overdue.
            let others = self.absentees.iter().filter(|_| processes.of(client).is_none());
            let guess = others.map(|it| it.passed.min(overdue)).max().unwrap_or(0);

            let own = self.absentees.extract_if(.., |it| processes.name(it.client) == processes.name(client));
            let passed = own.map(|it| it.passed).fold(guess, u64::max);
            self.members.insert(id, Member { client, passed, backoff: Backoff::default() });
        }
    }

    fn claim(&self, member: &Member, line: Line, is_new: bool) -> Option<Claim> {
        let is_overdue = member.passed >= TURN_ROUNDS_MAX * self.members.len() as u64;
        match line {
            _ if is_overdue => Some(Claim::Overdue(Reverse(member.passed))),
            Line::Empty => None,
            Line::Unknown if is_new => Some(Claim::New),
            _ if self.was_guess_wrong => Some(Claim::Overdue(Reverse(member.passed))),
            Line::Unknown => Some(Claim::Unknown),
            Line::Begins(place) => Some(Claim::Waiting(place)),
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
