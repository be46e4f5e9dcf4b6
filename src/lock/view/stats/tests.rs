//! Floods of keys, and the passing of time.

use super::*;
use crate::base::limits::STATS_LABELS_MAX;
use std::collections::BTreeMap;

const NOW: Millis = Millis(1000 * MINUTE_MS);

/// A different word for each number.
fn word(mut number: u64) -> String {
    number = mix(number);
    (0..9).map(|nth| char::from(b'g' + (number >> (4 * nth) & 15) as u8)).collect()
}

fn grants(stats: &LockStats) -> BTreeMap<String, u64> {
    let sum = |row: &NameStats| Period::sum(row.minutes(stats.minute()).map(|(_, period)| period)).counts.granted;
    stats.rows().map(|(name, row)| (String::from_utf8_lossy(name).into_owned(), sum(row))).collect()
}

fn grant(stats: &mut LockStats, key: &str, times: usize) {
    (0..times).for_each(|_| stats.count_grant(key.as_bytes(), false, NOW));
}

#[test]
fn random_keys_push_no_real_name_out() {
    let floods = [
        ("user:WORD", "user:*"),
        ("lock:WORD", "lock:*"),
        ("lock_WORD:cart", "lock_*:*"),
        ("WORD", "*"),
        ("WORD:7", "*:*"),
        ("mail:WORD@example.com", "mail:*"),
        ("job:WORD-WORD", "job:*"),
    ];
    for (form, family) in floods {
        let mut stats = LockStats::default();
        ["stock:7", "lock:orders:1", "lock:backup", "nightly"].iter().for_each(|key| grant(&mut stats, key, 2));
        grant(&mut stats, "once:only:1:used", 1);
        (0..5000).for_each(|nth| grant(&mut stats, &form.replace("WORD", &word(nth)), 1));
        for nth in 0..20 {
            stats.count_wait(format!("late:{nth}").as_bytes(), 5, true, NOW);
        }
        let found = grants(&stats);
        let real = ["stock:*", "lock:orders:*", "lock:backup", "nightly", "once:only:*:used", "late:*", family];
        assert_eq!(real.map(|name| found.get(name).copied()), [2, 2, 2, 2, 1, 0, 5000].map(Some), "{form}: {found:?}");
        assert_eq!(found.len(), real.len(), "{found:?}");
        let totals = stats.totals(NOW);
        assert_eq!(totals.iter().map(|(_, counts)| counts.granted).sum::<u64>(), 5009);
        assert!(totals.len() <= 3, "{totals:?}");
    }
}

#[test]
fn names_and_labels_are_bounded_and_no_grant_is_lost() {
    let mut stats = LockStats::default();
    for nth in 0..3000 {
        let separator = |shift: u64| [":", "/", "|", "#", "=", ",", " "][(nth / shift % 7) as usize];
        let key = [1, 7, 49].map(|shift| word(nth) + separator(shift)).concat();
        (0..12).for_each(|_| stats.count_grant(key.as_bytes(), false, Millis(NOW.0 + 500 * nth as i64)));
        assert!(stats.rows.len() <= STATS_NAMES_MAX + 1);
    }
    assert_eq!(grants(&stats).values().sum::<u64>(), 36_000);
    let totals = stats.totals(NOW);
    assert_eq!(totals.iter().map(|(_, counts)| counts.granted).sum::<u64>(), 36_000);
    assert_eq!(totals.len(), STATS_LABELS_MAX + 1);
}

#[test]
fn the_first_pattern_that_matches_is_the_name() {
    let mut stats = LockStats::default();
    grant(&mut stats, "stock:7", 1);
    stats.set_patterns(b"*lock* *mutex* stock:7 user:*:cart user:*");
    for key in ["stock:7", "stock:8", "user:alice:cart", "USER:bob", "user:eve", "mutex:1"] {
        grant(&mut stats, key, 1);
    }
    let expected = [("mutex:*", 1), ("stock:*", 2), ("stock:7", 1), ("user:*", 2), ("user:*:cart", 1)];
    assert_eq!(grants(&stats), expected.map(|(name, count)| (name.to_owned(), count)).into());
    let labels: Vec<_> = stats.totals(NOW).into_iter().map(|(label, _)| label).collect();
    assert_eq!(labels, ["stock:7", "user:*", "user:*:cart", "other"]);
}

#[test]
fn a_minute_is_kept_for_an_hour_and_a_restart_keeps_the_metrics() {
    let mut stats = LockStats::default();
    grant(&mut stats, "orders:1", 10);
    stats.count_grant(b"orders:2", false, Millis(NOW.0 + 59 * MINUTE_MS));
    assert_eq!(grants(&stats)["orders:*"], 11);
    stats.advance(Millis(NOW.0 + 60 * MINUTE_MS));
    assert_eq!((grants(&stats)["orders:*"], stats.since()), (1, NOW));
    let later = Millis(NOW.0 + 61 * MINUTE_MS);
    stats.restart(later);
    assert_eq!((grants(&stats).len(), stats.since(), stats.totals(later)[0].1.granted), (0, later, 11));
}

#[test]
fn the_busiest_key_has_the_longest_waits_or_else_the_most_grants() {
    let mut stats = LockStats::default();
    for nth in 0..10_000 {
        grant(&mut stats, &format!("stock:{}", if nth % 3 == 0 { 3 } else { nth }), 1);
    }
    assert_eq!(*stats.rows[0].current.busiest_key, *b"stock:3");
    for nth in 0..1000 {
        stats.count_wait(format!("stock:{}", if nth % 5 == 0 { 7 } else { nth }).as_bytes(), 20, false, NOW);
    }
    assert_eq!(*stats.rows[0].current.busiest_key, *b"stock:7");
}

#[test]
fn a_label_is_as_old_as_its_counters() {
    let mut stats = LockStats::default();
    let mut age_after_overlap = |minute: i64| {
        let now = Millis(NOW.0 + minute * MINUTE_MS);
        stats.count_late_holder(b"cart:1", true, now);
        (stats.totals(now)[0].1.overlaps, stats.label_ages_s()["cart:*"])
    };
    // The label is forgotten after an idle hour, and then begins anew.
    assert_eq!([0, 20, 80].map(&mut age_after_overlap), [(1, 0), (2, 1200), (1, 0)]);
}
