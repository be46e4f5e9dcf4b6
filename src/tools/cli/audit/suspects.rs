//! Guesses who has sent a GET or a DEL, which name no owner. Addresses are the only evidence, and a connection pool
//! blurs them, so a guess about the sender is never a certain finding.

use super::event::{Client, Event, Example, Holder};
use crate::base::time::Millis;
use crate::lock::leases::overlap::{Grant, LateHolder, LostHold};

const REFUSALS_MAX: usize = 4;
/// A client reacts to a refusal within this time.
const REACTION_MS: i64 = 1000;

/// The recent clients of one key.
#[derive(Default)]
pub(super) struct Suspects {
    /// The refused clients that have not reacted yet, oldest first.
    refusals: Vec<(Client, Millis)>,
    /// Who may have read the key to check its own hold.
    pub(super) reader: Option<Client>,
    /// A DEL that has followed a refusal, but may as well have come from the holder.
    doubtful_delete: Option<Box<Example>>,
    /// The last hold that was lost.
    late: Option<Box<LateHolder<Holder>>>,
}

impl Suspects {
    pub(super) fn refused(&mut self, event: &Event<'_>) {
        self.refusals.retain(|(client, _)| client != event.client);
        if self.refusals.len() == REFUSALS_MAX {
            self.refusals.remove(0);
        }
        self.refusals.push((event.client.clone(), event.time));
    }

    pub(super) fn lost(&mut self, hold: LostHold<Holder>) {
        self.late = Some(Box::new(LateHolder { returned_at: hold.lost_at, hold, successor: None }));
    }

    pub(super) fn granted(&mut self, holder: &Holder, event: &Event<'_>) {
        self.reader = None;
        self.refusals.retain(|(client, _)| client != event.client);
        if let Some(late) = &mut self.late {
            late.successor.get_or_insert_with(|| Grant { owner: [].into(), client: holder.clone(), at: event.time });
        }
    }

    /// Takes a GET. Returns false if it comes from a refused client that looks at the holder.
    pub(super) fn read(&mut self, event: &Event<'_>, holder: Option<&Client>) -> bool {
        if self.take_refusal(event, holder) {
            return false;
        }
        if holder.is_some_and(|holder| holder.shares_host(event.client)) && self.reader.as_ref() != holder {
            self.reader = Some(event.client.clone());
        }
        true
    }

    /// Whether the sender of a DEL has read the key. Another connection counts only if the holder has a pool.
    pub(super) fn has_read(&mut self, client: &Client, holder: Option<&Client>) -> bool {
        self.reader.take().is_some_and(|it| it == *client || holder != Some(client) && it.shares_host(client))
    }

    /// Takes a DEL. Returns the DEL of a refused client, once another host or a surplus DEL has given it away.
    pub(super) fn deleted_after_refusal(&mut self, event: &Event<'_>, holder: Option<&Client>) -> Option<Example> {
        let example = self.take_refusal(event, holder).then(|| event.example(None));
        match holder {
            None => self.doubtful_delete.take().map(|earlier| *earlier).or(example),
            Some(holder) if !holder.shares_host(event.client) => example,
            Some(_) => {
                self.doubtful_delete = example.map(Box::new).or(self.doubtful_delete.take());
                None
            }
        }
    }

    /// The lost hold, if its client is a more likely sender of the event than the present `holder`.
    pub(super) fn returned(&mut self, event: &Event<'_>, holder: Option<&Client>) -> Option<LateHolder<Holder>> {
        let of_holder = holder.map_or(0, |holder| likeness(holder, event));
        let late = self.late.take_if(|late| likeness(&late.hold.grant.client.client, event) > of_holder)?;
        Some(LateHolder { returned_at: event.time, ..*late })
    }

    /// Whether a refused client is at least as likely a sender of the event as the `holder`.
    fn take_refusal(&mut self, event: &Event<'_>, holder: Option<&Client>) -> bool {
        self.refusals.retain(|(_, time)| event.time.since(*time) <= REACTION_MS);
        let needed = holder.map_or(0, |holder| likeness(holder, event)).max(1);
        let best = self.refusals.iter().enumerate().map(|(at, (client, _))| (likeness(client, event), at)).max();
        best.filter(|(likeness, _)| *likeness >= needed).map(|(_, at)| self.refusals.remove(at)).is_some()
    }
}

/// 2 for the connection of the event, 1 for its host, and 0 for another host.
fn likeness(client: &Client, event: &Event<'_>) -> u8 {
    u8::from(client.shares_host(event.client)) + u8::from(client == event.client)
}
