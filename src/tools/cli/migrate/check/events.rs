//! Whether holdfast would send the keyspace events that Redis sends.

use super::Remarks;
use crate::base::event::EventClasses;
use crate::tools::cli::entry::shown;
use crate::tools::cli::migrate::error::{Error, Result};
use crate::tools::cli::migrate::proxy::Proxy;
use crate::tools::cli::migrate::wire::Wire;

const SETTING: &str = "notify-keyspace-events";
const CHANNELS: EventClasses = EventClasses::KEYSPACE.union(EventClasses::KEYEVENT);

pub(super) async fn check(proxy: &Proxy, redis: &mut Wire, holdfast: &mut Wire, remarks: &mut Remarks) -> Result<()> {
    let sent = classes_of(&holdfast.setting(SETTING).await?.unwrap_or_default());
    if let Some(letters) = redis.setting(SETTING).await? {
        let wanted = classes_of(&letters);
        return if sent.contains(wanted) { Ok(()) } else { Err(Error::EventsDiffer(wanted.letters())) };
    }

    // Managed services hide the setting, so the subscriptions and their messages must show what clients need.
    let received = proxy.traffic.borrow().events.iter().filter_map(|event| class_of(event)).collect();
    let mut unsure = None;
    for place in proxy.gate.places() {
        for channel in place.session.borrow().subscriptions() {
            let Some(need) = Need::of(channel) else { continue };
            let classes = need.class.unwrap_or(received);
            if !sent.intersects(need.channels) || !sent.contains(classes) || (sent - CHANNELS).is_empty() {
                let classes = if classes.is_empty() { EventClasses::ALL } else { classes };
                let letters = (classes | need.channels).letters();
                return Err(Error::EventsMissing { channel: shown(channel), letters });
            }
            if need.class.is_none() && !sent.contains(classes_of(b"A") | need.channels) {
                unsure = Some(shown(channel));
            }
        }
    }

    if let Some(channel) = unsure {
        remarks.warn(format_args!(
            "a client has subscribed to '{channel}', and Redis hides its `{SETTING}`. Check that `{}` of holdfast has \
             all events that the client needs",
            sent.letters()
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
