//! Errors of CLIENT TRACKING and CLIENT CACHING, with the texts of Redis 7.0.15.

use crate::base::limits::TRACKING_PREFIX_BYTES_MAX;
use crate::protocol::reply::quoting;

/// Why the options are invalid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TrackingError {
    /// PREFIX without BCAST.
    PrefixWithoutBroadcast,
    /// A prefix is too long. Only in holdfast.
    LongPrefix,
    /// The client is in another mode, and only one of the two modes is BCAST.
    SwitchesBroadcast,
    /// From OPTIN to OPTOUT or back.
    SwitchesOption,
    /// A prefix overlaps with one that the client has.
    OverlapsExisting(Vec<u8>, Vec<u8>),
    /// Two prefixes of the request overlap. (Redis 7.0.15 replies with the error and then with OK, unless the first
    /// prefix causes the error.)
    OverlapsWanted(Vec<u8>, Vec<u8>),
    /// CACHING without TRACKING.
    NotTracking,
    /// CACHING YES in another mode.
    NotOptIn,
    /// CACHING NO in another mode.
    NotOptOut,
}

impl TrackingError {
    /// The text of the error reply.
    pub(crate) fn wire_text(&self) -> Vec<u8> {
        const END: &[u8] = b"'. Prefixes for a single client must not overlap.";
        let overlap = |prefix, with, other| quoting(&[b"ERR Prefix '", prefix, b"' overlaps with ", with, other, END]);
        let text = match self {
            Self::OverlapsExisting(prefix, other) => return overlap(prefix, b"an existing prefix '", other),
            Self::OverlapsWanted(prefix, other) => return overlap(prefix, b"another provided prefix '", other),
            Self::PrefixWithoutBroadcast => "ERR PREFIX option requires BCAST mode to be enabled",
            Self::LongPrefix => {
                return format!("ERR A prefix may have at most {TRACKING_PREFIX_BYTES_MAX} bytes").into();
            }
            Self::SwitchesBroadcast => {
                "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling \
                 it with a different mode."
            }
            Self::SwitchesOption => {
                "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling \
                 it with a different mode."
            }
            Self::NotTracking => {
                "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode \
                 enabled"
            }
            Self::NotOptIn => "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
            Self::NotOptOut => "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        };
        text.into()
    }
}
