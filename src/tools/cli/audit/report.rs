//! The result of an audit, as text or as JSON.

use super::finding::{Finding, Rule};
use super::reader::CaptureReader;
use super::remedy::remedy;
use super::server::Warning;
use super::statistics::NameStatistics;
use super::traffic::Traffic;
use crate::base::time::local_date;
use crate::lock::Verdict;
use crate::lock::recognition::naming::{Name, label_of};
use crate::tools::cli::columns::Align::{Left, Right};
use crate::tools::cli::columns::{Column, table};
use crate::tools::cli::entry::{exact_duration, shown};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::fmt;

pub(super) struct Report<'a> {
    reader: &'a CaptureReader,
    /// Worst first.
    locks: Vec<Lock>,
    missing_commands: Vec<(String, u64)>,
    warnings: Vec<Warning>,
}

/// Its name and its examples are safe to print.
struct Lock {
    name: Name,
    row: NameStatistics,
    findings: Vec<Finding>,
    is_shortened: bool,
}

impl<'a> Report<'a> {
    pub(super) fn new(
        reader: &'a CaptureReader,
        traffic: &Traffic,
        shows_keys: bool,
        mut warnings: Vec<Warning>,
    ) -> Self {
        let model = &traffic.model;
        let listed = model.names.merged().filter(|(_, row)| row.is_listed());
        let mut locks: Vec<_> = listed.map(|(name, row)| Lock::new(name, row, shows_keys)).collect();
        locks.sort_by_cached_key(|lock| {
            let worst = lock.findings.first().map(|finding| (!finding.is_certain, finding.rule));
            (worst.is_none(), worst, Reverse(lock.row.holds), lock.name.clone())
        });
        if model.has_overflowed || model.names.is_full() {
            let text = "There were too many keys or names to follow all of them, so findings may be missing.";
            warnings.push(("too-many-keys", text.to_owned()));
        }
        Self { reader, locks, missing_commands: traffic.missing_commands().collect(), warnings }
    }

    pub(super) fn count_findings(&self, is_certain: bool) -> usize {
        self.locks.iter().flat_map(|lock| &lock.findings).filter(|finding| finding.is_certain == is_certain).count()
    }

    fn period_ms(&self) -> i64 {
        self.reader.period.map_or(0, |(first, last)| last.since(first).max(0))
    }

    fn summary(&self) -> String {
        let names = counted(self.locks.len() as u64, "lock name");
        match (self.count_findings(true), self.count_findings(false)) {
            _ if self.locks.is_empty() => {
                "No lock was seen, so the audit cannot judge your locks. Run it while the application uses them.".into()
            }
            (0, 0) => format!("No findings for {names}. A short audit can miss rare overlaps."),
            (certain, likely) => format!("Findings for {names}: {certain} certain, {likely} likely."),
        }
    }

    /// What the reader can do next.
    fn notes(&self) -> impl Iterator<Item = &'static str> {
        let rules = self.locks.iter().flat_map(|lock| &lock.findings).map(|finding| finding.rule);
        let lacks_check = |rule| matches!(rule, Rule::PlainDel | Rule::GetThenDel | Rule::BlindRenewal);
        let notes = [
            (
                self.locks.iter().any(|lock| !lock.row.verdict().is_certain()),
                "A likely lock may be a cache or a token. Confirm it with --lock-names PATTERN.",
            ),
            (rules.clone().next().is_some(), "To leave out keys that work as intended, pass --exclude PATTERN."),
            (
                self.locks.iter().any(|lock| lock.is_shortened),
                "Keys without a lock's name or format are shortened, because they may be secrets. See --show-keys.",
            ),
            (
                rules.clone().any(lacks_check),
                "If a library sends the unchecked commands, turn on its owner check (safeUpdate in ShedLock). If it \
                 has none, make the lease much longer than the work.",
            ),
        ];
        notes.into_iter().filter_map(|(applies, text)| applies.then_some(text))
    }

    pub(super) fn to_json(&self) -> Value {
        let missing = self.missing_commands.iter().map(|(name, calls)| json!({ "command": name, "calls": calls }));
        let warnings = self.warnings.iter().map(|(id, text)| json!({ "id": id, "text": text }));
        json!({
            "summary": self.summary(),
            "certain": self.count_findings(true),
            "likely": self.count_findings(false),
            "commands": self.reader.commands,
            "skipped-lines": self.reader.skipped,
            "period-ms": self.period_ms(),
            "locks": self.locks.iter().map(Lock::to_json).collect::<Value>(),
            "missing-commands": missing.collect::<Value>(),
            "notes": self.notes().collect::<Value>(),
            "warnings": warnings.collect::<Value>(),
        })
    }
}

impl fmt::Display for Report<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.locks.is_empty() {
            writeln!(out, "{}", table(&COLUMNS, &Vec::from_iter(&self.locks)))?;
        }
        for lock in &self.locks {
            lock.findings.iter().try_for_each(|finding| lock.write_finding(finding, out))?;
        }
        self.notes().try_for_each(|text| writeln!(out, "Note: {text}"))?;
        self.warnings.iter().try_for_each(|(_, text)| writeln!(out, "Warning: {text}"))?;
        let (commands, skipped) = (counted(self.reader.commands, "command"), counted(self.reader.skipped, "line"));
        writeln!(out, "Read {commands} from {} of traffic, and skipped {skipped}.", exact_duration(self.period_ms()))?;
        let missing = self.missing_commands.iter().map(|(name, calls)| format!("{name} ({})", counted(*calls, "call")));
        if !self.missing_commands.is_empty() {
            writeln!(out, "This traffic cannot move as it is: holdfast lacks {}.", Vec::from_iter(missing).join(", "))?;
        } else if self.reader.commands > 0 {
            writeln!(out, "holdfast supports all of these commands.")?;
        }
        out.write_str(&self.summary())
    }
}

type Cell = fn(&Lock) -> Option<String>;

const COLUMNS: [Column<Cell>; 8] = [
    ("NAME", Left, |lock| Some(shown(&lock.name))),
    ("LOCK", Left, |lock| Some(certainty(lock.row.verdict().is_certain()).to_owned())),
    ("HOLDS", Right, |lock| Some(lock.row.holds.to_string())),
    ("RELEASES", Right, |lock| Some(lock.row.releases.to_string())),
    ("REFUSALS", Right, |lock| Some(lock.row.refusals.to_string())),
    ("LEASE", Right, |lock| lock.row.lease_ms.map(exact_duration)),
    ("LONGEST-HOLD", Right, |lock| lock.row.longest_hold_ms.map(exact_duration)),
    ("FINDINGS", Left, |lock| {
        let describe = |it: &Finding| format!("{} ({})", it.rule.describe().0, certainty(it.is_certain));
        (!lock.findings.is_empty()).then(|| Vec::from_iter(lock.findings.iter().map(describe)).join(", "))
    }),
];

impl Lock {
    fn new(name: Name, row: NameStatistics, shows_keys: bool) -> Self {
        let verdict = if shows_keys { Verdict::Declared } else { row.verdict() };
        let mut findings = row.findings();
        for finding in findings.iter_mut().filter(|it| !(it.rule == Rule::Overlap && it.is_certain)) {
            finding.example.key = verdict.shown_key(&finding.example.key).into();
        }

        // A name keeps the parts of a token that have no digit.
        let is_shortened = verdict != Verdict::Declared;
        Self { name: if is_shortened { label_of(&name) } else { name }, row, findings, is_shortened }
    }

    fn write_finding(&self, finding: &Finding, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Finding { rule, count, example, .. } = finding;
        let (id, problem) = rule.describe();
        let (advice, command) = remedy(finding, &self.row);

        writeln!(out, "{}  {id} ({}, {})", shown(&self.name), certainty(finding.is_certain), counted(*count, "time"))?;
        writeln!(out, "  {problem}")?;
        let time = format!("{}.{:03}", local_date(example.time.0).unwrap_or_default(), example.time.0 % 1000);
        let db = if example.db == 0 { String::new() } else { format!(" in database {}", example.db) };
        writeln!(out, "  Example: {}{db}, by {} at {time}", shown(&example.key), example.client)?;
        example.detail.iter().try_for_each(|detail| writeln!(out, "    {detail}"))?;
        writeln!(out, "  {advice}:\n    {command}\n")
    }

    fn to_json(&self) -> Value {
        let findings = self.findings.iter().map(|finding| {
            let Finding { rule, count, example, .. } = finding;
            let (id, problem) = rule.describe();
            let (advice, command) = remedy(finding, &self.row);

            json!({
                "id": id,
                "certainty": certainty(finding.is_certain),
                "count": count,
                "problem": problem,
                "example": {
                    "key": shown(&example.key),
                    "db": example.db,
                    "client": example.client.to_string(),
                    "at": example.time.0,
                    "detail": example.detail,
                },
                "remedy": advice,
                "command": command,
            })
        });
        json!({
            "name": shown(&self.name),
            "recognised": self.row.is_lock(),
            "certainty": certainty(self.row.verdict().is_certain()),
            "holds": self.row.holds,
        "releases": self.row.releases,
        "refusals": self.row.refusals,
            "lease-ms": self.row.lease_ms,
            "longest-hold-ms": self.row.longest_hold_ms,
            "findings": findings.collect::<Value>(),
        })
    }
}

fn certainty(is_certain: bool) -> &'static str {
    if is_certain { "certain" } else { "likely" }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
