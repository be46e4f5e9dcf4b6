//! [`Subscriptions`]: the channels and patterns of a connection, and the [`Confirmations`] that change them.
//!
//! SUBSCRIBE and its relatives are the only requests with several replies: the server confirms each channel with a
//! frame of its own, which begins with the name of the command. If it refuses the request, it sends one error instead.

use crate::protocol::request::Argv;
use crate::tools::cli::frames::leading_strings;
use std::collections::BTreeSet;

/// The commands that subscribe and unsubscribe, for each *family*: channels, patterns and shard channels.
const FAMILIES: [[&str; 2]; 3] =
    [["subscribe", "unsubscribe"], ["psubscribe", "punsubscribe"], ["ssubscribe", "sunsubscribe"]];

#[derive(Default)]
pub(super) struct Subscriptions([BTreeSet<Vec<u8>>; FAMILIES.len()]);

impl Subscriptions {
    /// Each channel or pattern, with the command that subscribes to it.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&'static str, &Vec<u8>)> {
        let families = FAMILIES.into_iter().zip(&self.0);
        families.flat_map(|([subscribe, _], channels)| channels.iter().map(move |channel| (subscribe, channel)))
    }

    pub(super) fn has_channel(&self, channel: &[u8]) -> bool {
        self.0[0].contains(channel)
    }
}

/// The confirmations that one request still waits for.
pub(super) struct Confirmations {
    command: &'static str,
    family: usize,
    /// `None` if the request names no channel. Then it ends all subscriptions of its family, and each is confirmed.
    missing: Option<usize>,
}

pub(super) enum Progress {
    Unrelated,
    MoreFollow,
    Complete,
}

impl Confirmations {
    /// `None` unless the request subscribes or unsubscribes.
    pub(super) fn of(command: &'static str, argv: Argv<'_>) -> Option<Self> {
        let family = FAMILIES.iter().position(|commands| commands.contains(&command))?;
        Some(Self { command, family, missing: (argv.len() > 1).then(|| argv.len() - 1) })
    }

    /// If the frame is one of these confirmations, applies it to the subscriptions.
    pub(super) fn apply(&mut self, frame: &[u8], subscriptions: &mut Subscriptions) -> Progress {
        let mut words = leading_strings(frame);
        if words.next() != Some(self.command.as_bytes()) {
            return Progress::Unrelated;
        }

        let [subscribe, _] = FAMILIES[self.family];
        let channels = &mut subscriptions.0[self.family];
        match words.next() {
            Some(channel) if self.command == subscribe => drop(channels.insert(channel.to_vec())),
            Some(channel) => drop(channels.remove(channel)),
            None => {}
        }

        self.missing = self.missing.map(|missing| missing - 1);
        let is_last = self.missing.map_or(channels.is_empty(), |missing| missing == 0);
        if is_last { Progress::Complete } else { Progress::MoreFollow }
    }
}
