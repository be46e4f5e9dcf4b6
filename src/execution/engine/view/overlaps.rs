//! Describes a holder that has [returned after its lease](crate::lock::leases::overlap).

use crate::lock::leases::clients::ClientLabel;
use crate::lock::leases::watchdog::{COSTS, ExpiryReason, Rules};
use crate::lock::recognition::logged_key::logged_key;
use crate::lock::view::history::{LateReport, Outcome};
use crate::lock::{LockNames, Verdict, quoted};

impl LateReport {
    /// The advice if a rule of the server has ended the hold. A renewal or the watchdog would not have helped.
    fn rule_remedy(&self) -> Option<String> {
        let hold = &self.late.hold;
        let held = seconds(hold.lost_at.since(hold.grant.at));
        match hold.grant.client.outcome {
            Outcome::MaxHold => Some(format!(
                "The rule lock-max-hold ended this hold after {held}, and its holder was not told. Find out why the \
                 work took so long. If it was healthy, raise the time in that rule"
            )),
            Outcome::Forgotten => Some(format!(
                "The server ended it as a forgotten hold after {held}, because its thread had only reentered it since \
                 an outage or a stall. Give the first lock() a lease that covers the whole work"
            )),
            _ => None,
        }
    }

    /// The command that adds the lock to the present `rules`, if the watchdog would have prevented an overlap.
    pub(crate) fn watchdog_command(&self, key: &[u8], rules: &Rules) -> Option<String> {
        let is_covered = self.late.hold.grant.client.watchdog != ExpiryReason::NotCovered;
        let would_help = is_covered && self.late.successor.is_some() && self.rule_remedy().is_none();
        rules.command_to_add(key, self.late.took_ms()).filter(|_| would_help)
    }

    /// Why the watchdog has let the lock expire although a rule matched it: a word for programs, and the advice.
    pub(crate) fn watchdog_end(&self) -> Option<(&'static str, String)> {
        let hold = &self.late.hold;
        let extended = seconds(hold.lost_at.since(hold.grant.client.deadline));
        let (word, why) = match hold.grant.client.watchdog {
            _ if self.rule_remedy().is_some() => return None,
            ExpiryReason::NotCovered | ExpiryReason::NoRule => return None,
            ExpiryReason::RuleRemoved => ("rule-removed", "its rule was removed. Renew the lease while the work runs"),
            ExpiryReason::MaximumReached => (
                "maximum-reached",
                "it reached the maximum of its rule. Raise that maximum, or renew the lease while the work runs",
            ),
            ExpiryReason::HolderGone => (
                "holder-gone",
                "its holder had no connection for a second. Check the network, and keep an idle connection in the pool",
            ),
            ExpiryReason::ConnectionClosed => (
                "connection-closed",
                "the connection that acquired it had closed. If the pool closes connections, remove `connection` from \
                 the rule",
            ),
        };
        Some((word, format!("The watchdog let the lock expire {extended} after its lease, because {why}")))
    }

    pub(crate) fn remedy(&self) -> String {
        if let Some(advice) = self.rule_remedy().or_else(|| Some(self.watchdog_end()?.1)) {
            return advice;
        }

        match self.late.since_renewal_until(self.late.hold.grant.client.deadline).map(seconds) {
            Some(gap) => {
                format!("No renewal came for {gap}. Find out why, or make the lease much longer than that")
            }
            None => format!(
                "Renew the lease while the work runs, or make it much longer than {}",
                seconds(self.late.took_ms())
            ),
        }
    }

    /// The line has no owners, because the value of a string may be secret.
    pub(super) fn log(&self, key: &[u8], verdict: Verdict, names: &LockNames, rules: &Rules) {
        let command = self.watchdog_command(key, rules);
        let key = match self.late.successor {
            // The operator must know which data to check.
            Some(_) => quoted(&logged_key(key, Verdict::Declared, names)),
            None if verdict.is_certain() => quoted(&logged_key(key, verdict, names)),
            None => return,
        };

        let name = |client: &Option<ClientLabel>| client.as_ref().map_or("a client".into(), ClientLabel::to_string);
        let client = name(&self.client);
        let next = name(&self.next_client);
        let remedy = match command {
            Some(command) => {
                format!("{}. The watchdog can help too. {COSTS}. To let the server extend it: {command}", self.remedy())
            }
            None => self.remedy(),
        };
        let lease = seconds(self.late.hold.lease_ms);
        let took = seconds(self.late.took_ms());
        match self.late.overlap_ms().map(seconds) {
            Some(overlap) => tracing::warn!(
                limited = true,
                "Lock {key} had an overlap of {overlap}: {client} had not released it when {next} acquired it. The \
                 lease was {lease}, and the first holder returned after {took}. {remedy}"
            ),
            None => tracing::warn!(
                limited = true,
                "A hold of lock {key} outlived its lease of {lease}: {client} returned after {took}. {remedy}"
            ),
        }
    }
}

fn seconds(ms: i64) -> String {
    if ms < 1000 { format!("{ms} ms") } else { format!("{:.1} s", ms as f64 / 1000.0) }
}
