//! The advice for a finding. It works on Redis, Valkey and holdfast, and must be safe to copy: a corrected command
//! never has a shorter lease, or another way of waiting, than the original.

use super::finding::{Finding, Rule};
use super::statistics::NameStatistics;

const IF_OWNER: &str = "return redis.call('GET', KEYS[1]) == ARGV[1] and";
/// The default of Redisson's `lockWatchdogTimeout`.
const WATCHDOG_LEASE_MS: i64 = 30_000;

/// The advice, and the corrected command.
pub(super) fn remedy(finding: &Finding, row: &NameStatistics) -> (&'static str, String) {
    // A few measured holds do not say how long the work can take, so the audit invents no lease.
    let lease_ms = row.longest_lease_ms.filter(|_| finding.rule != Rule::NoTtl);
    let lease = lease_ms.map_or_else(|| "<lease-ms>".to_owned(), |ms| ms.to_string());
    let acquire = format!("SET key token NX PX {lease}");
    let release = format!(r#"EVAL "{IF_OWNER} redis.call('DEL', KEYS[1])" 1 key token"#);
    let renew = |lease: &str| format!(r#"EVAL "{IF_OWNER} redis.call('PEXPIRE', KEYS[1], {lease})" 1 key token"#);
    let is_redisson = row.has_lock_format;

    match finding.rule {
        Rule::Overlap | Rule::OutlivedLease if finding.example.has_renewed => (
            "Find out why the holder's renewals paused, or use a lease that outlasts such a pause",
            if is_redisson { watchdog_setting("<longer-lease-ms>") } else { renew("<longer-lease-ms>") },
        ),
        Rule::Overlap | Rule::OutlivedLease | Rule::NearLease | Rule::BlindRenewal if is_redisson => {
            // Redisson sends the same script whether its caller waits or not, and with or without a leaseTime.
            let mut calls = "tryLock(wait, lease, unit) -> tryLock(wait, unit); lock(lease, unit) -> lock()".to_owned();
            if lease_ms > Some(WATCHDOG_LEASE_MS) {
                calls = format!("{calls}; {}", watchdog_setting(&lease));
            }
            let advice = match finding.rule {
                Rule::BlindRenewal => "Leave the renewal to the watchdog, which checks the owner",
                _ => {
                    "If the call has a leaseTime, raise it, or remove it so that the watchdog renews the lock. \
                      Otherwise find out why no renewal came"
                }
            };
            (advice, calls)
        }
        Rule::Overlap | Rule::OutlivedLease | Rule::NearLease => {
            ("Use a longer lease, or renew it during the work and stop if that fails", renew(&lease))
        }
        Rule::NeverReleased if is_redisson && row.is_renewed => (
            "Check whether the holder's thread has missed its unlock(), because the watchdog then renews forever",
            "HGETALL key".to_owned(),
        ),
        Rule::NeverReleased => (
            "Check that the holder is alive, that its release succeeds, and that the key expires (-1 means never)",
            "PTTL key".to_owned(),
        ),
        Rule::PlainDel if is_redisson => ("Release only your own hold, instead of forcing it", "lock.unlock()".into()),
        Rule::DelAfterFailure => ("Release only after a successful attempt, and only your own token", release),
        Rule::NoTtl => ("Take the lock with a TTL that is much longer than your slowest work", acquire),
        Rule::TwoStep => ("Take the lock and set its TTL in one command", acquire),
        Rule::PlainDel | Rule::GetThenDel => ("Compare your token and delete the key in one step", release),
        Rule::BlindRenewal => ("Compare your token and renew the lease in one step", renew(&lease)),
        Rule::ConstantOwner => ("Store a new random token for each hold, such as a UUID", acquire),
    }
}

fn watchdog_setting(lease: &str) -> String {
    format!("config.setLockWatchdogTimeout({lease})")
}
