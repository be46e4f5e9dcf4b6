//! [`CertificateExpiry`]: when the certificate of a node stops being valid, and the words for that.

use crate::base::limits::TLS_VALID_DAYS_MIN;
use crate::base::time::{Clock, utc_text};
use borsh::{BorshDeserialize, BorshSerialize};
use std::fmt;

const DAY_S: i64 = 24 * 3600;

/// The first end of validity in the chain of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct CertificateExpiry {
    pub(crate) unix_s: i64,
}

impl CertificateExpiry {
    /// The end of a sentence about the certificate, if an operator must act. It changes once a day.
    pub(crate) fn warning(self, clock: &Clock) -> Option<String> {
        match self.unix_s.saturating_sub(clock.wall_us() / 1_000_000).div_euclid(DAY_S) {
            TLS_VALID_DAYS_MIN.. => None,
            days @ 1.. => Some(format!("expires within {} days, on {self}", days + 1)),
            0 => Some(format!("expires within a day, on {self}")),
            -1 => Some(format!("expired on {self}")),
            days => Some(format!("expired on {self}, more than {} hours ago", -(days + 1) * 24)),
        }
    }
}

impl fmt::Display for CertificateExpiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&utc_text(self.unix_s))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Millis;

    #[test]
    fn warnings_begin_fourteen_days_before_the_end() {
        let expiry = CertificateExpiry { unix_s: 1_700_000_000 };
        for (left_s, warning) in [
            (14 * DAY_S, None),
            (14 * DAY_S - 1, Some("expires within 14 days, on 2023-11-14 22:13 UTC")),
            (0, Some("expires within a day, on 2023-11-14 22:13 UTC")),
            (-1, Some("expired on 2023-11-14 22:13 UTC")),
            (-DAY_S - 1, Some("expired on 2023-11-14 22:13 UTC, more than 24 hours ago")),
        ] {
            assert_eq!(expiry.warning(&Clock::manual(Millis((expiry.unix_s - left_s) * 1000))).as_deref(), warning);
        }
        assert!(CertificateExpiry { unix_s: 253_402_300_799 }.to_string().starts_with("9999-12-"));
    }
}
