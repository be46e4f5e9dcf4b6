//! Whether the target would send the keyspace events to which the clients have subscribed.

use super::Remarks;
use crate::base::event::EventClasses;
use crate::tools::cli::entry::shown;
use crate::tools::cli::migrate::error::{Error, Result};
use crate::tools::cli::migrate::scope::Scope;
use crate::tools::cli::migrate::wire::Wire;

const SETTING: &str = "notify-keyspace-events";
const CHANNELS: EventClasses = EventClasses::KEYSPACE.union(EventClasses::KEYEVENT);

pub(super) async fn check(scope: &Scope, source: &mut Wire, target: &mut Wire, remarks: &mut Remarks) -> Result<()> {
    let [on_source, on_target] = [source.setting(SETTING).await?, target.setting(SETTING).await?];
    let [offered, sent] = [on_source, on_target].map(|letters| letters.as_deref().map(classes_of));
    let (source, target) = (source.server, target.server);
    let mut needs = Vec::new();
    for place in scope.proxy.gate.places() {
        needs.extend(place.session.borrow().subscriptions().filter_map(|it| Some((shown(it), Need::of(it)?))));
    }
    let Some(sent) = sent else {
        if let Some((channel, _)) = needs.first() {
            remarks.warn(format_args!("a client has subscribed to '{channel}', and {target} hides its `{SETTING}`"));
        }
        return Ok(());
    };

    // Managed services hide the setting, so the messages must show what clients need.
    let received = scope.proxy.traffic.borrow().events.iter().filter_map(|event| class_of(event)).collect();
    let mut unsure = None;
    for (channel, need) in needs {
        let channels = need.channels & offered.unwrap_or(CHANNELS);
        let classes = match offered {
            Some(offered) => need.class.unwrap_or(offered) & (offered - CHANNELS),
            None => need.class.unwrap_or(received),
        };
        if offered.is_some() && (channels.is_empty() || classes.is_empty()) {
            continue;
        }
        let has_channels = if offered.is_some() { sent.contains(channels) } else { sent.intersects(channels) };
        if !has_channels || !sent.contains(classes) || (sent - CHANNELS).is_empty() {
            let letters = (if classes.is_empty() { EventClasses::ALL } else { classes } | channels).letters();
            remarks.refuse(Error::EventsMissing { target, channel, letters });
        } else if offered.is_none() && need.class.is_none() && !sent.contains(classes_of(b"A") | channels) {
            unsure = Some(channel);
        }
    }

    if let Some(channel) = unsure {
        remarks.warn(format_args!(
            "a client has subscribed to '{channel}', and {source} hides its `{SETTING}`. Check that `{}` of {target} \
             has all events that the client needs",
            sent.letters()
        ));
    }
    if let Some(offered) = offered.filter(|it| !sent.contains(*it) && !scope.selection.borrow().is_partial()) {
        remarks.warn(format_args!(
            "{source} sends keyspace events that {target} does not. For a client that subscribes later, set \
             `{SETTING} {}`",
            offered.letters()
        ));
    }
    Ok(())
}

/// Leaves out the classes of which holdfast has no events.
fn classes_of(letters: &[u8]) -> EventClasses {
    letters.chunks(1).filter_map(EventClasses::parse).collect::<EventClasses>() - EventClasses::MODULE
}

/// What a subscription needs.
#[derive(Debug, PartialEq)]
struct Need {
    /// At least one of these.
    channels: EventClasses,
    /// `None` unless it names one event.
    class: Option<EventClasses>,
}

impl Need {
    /// `None` if the channel or pattern is not for keyspace events.
    fn of(channel: &[u8]) -> Option<Self> {
        match channel.strip_prefix(b"__key")? {
            [b's', ..] => Some(Self { channels: EventClasses::KEYSPACE, class: None }),
            [b'e', rest @ ..] => {
                let event = rest.rsplit(|byte| *byte == b':').next().filter(|event| !event.contains(&b'*'));
                Some(Self { channels: EventClasses::KEYEVENT, class: event.and_then(class_of) })
            }
            [b'*' | b'?' | b'[', ..] => Some(Self { channels: CHANNELS, class: None }),
            _ => None,
        }
    }
}

/// The class of an event, which usually has the name of its command.
fn class_of(event: &[u8]) -> Option<EventClasses> {
    Some(match event {
        b"expired" => EventClasses::EXPIRED,
        b"evicted" => EventClasses::EVICTED,
        b"keymiss" => EventClasses::KEY_MISS,
        b"new" => EventClasses::NEW_KEY,
        b"del" | b"expire" | b"persist" | b"restore" | b"copy_to" => EventClasses::GENERIC,
        b"rename_from" | b"rename_to" | b"move_from" | b"move_to" => EventClasses::GENERIC,
        b"set" | b"setrange" | b"setbit" | b"incrby" | b"incrbyfloat" | b"append" | b"pfadd" => EventClasses::STRING,
        b"sortstore" | [b'l' | b'r', ..] => EventClasses::LIST,
        [b's', ..] => EventClasses::SET,
        [b'h', ..] => EventClasses::HASH,
        [b'z', ..] => EventClasses::SORTED_SET,
        [b'x', ..] => EventClasses::STREAM,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscription_shows_which_events_it_needs() {
        for (channel, letters) in [
            ("__keyevent@0__:expired", Some("xE")),
            ("__keyevent@*__:del", Some("gE")),
            ("__keyevent@*", Some("E")),
            ("__keyspace@0__:set", Some("K")),
            ("__key*__:*", Some("KE")),
            ("__keyboard", None),
            ("news", None),
        ] {
            let need = Need::of(channel.as_bytes()).map(|it| (it.channels | it.class.unwrap_or_default()).letters());
            assert_eq!(need.as_deref(), letters, "{channel}");
        }
    }
}
