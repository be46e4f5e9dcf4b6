//! The promise about stalls: a lease runs only while the server can renew it, and all other time counts.
//!
//! Holders wait for each reply, however long it takes, and then renew. Beside them, other keys are set once and left to
//! expire. The model knows only the replies, and which fault the test has caused.

use super::hosts::{Host, Stall, StallKind};
use crate::testing::transcript::LockCall;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;

const STALLS_PER_SEED: usize = 4;
const LEASES_MS: [i64; 3] = [6000, 6000, 30_000];
/// The steps of the hosts, and the checks of the server, are a tenth of a second apart.
const TOLERANCE_MS: i64 = 400;

const OWNER: &str = "0f3a9c51d27e4b86";
const RENEW: &str = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('pexpire', KEYS[1], ARGV[2]) end";
const EXISTING: &str = "local all = {} for _, k in ipairs(KEYS) do \
                        if redis.call('exists', k) == 1 then all[#all + 1] = k end end return table.concat(all, ' ')";

/// A holder that lives.
struct Holder {
    take: String,
    renew: String,
    renewals: u64,
    is_waiting: bool,
}

impl Holder {
    /// One that is known by its format, one by its name, and two only by their renewals.
    fn all(random: &mut SmallRng) -> Vec<Self> {
        let holder = |key: &str| {
            let lease_ms = *LEASES_MS.choose(random).expect("there are leases");
            let (take, renew) = match key {
                "k" => (LockCall::Lock.request(key, lease_ms), LockCall::Renew.request(key, lease_ms)),
                _ => (
                    format!("SET {key} {OWNER} NX PX {lease_ms}"),
                    format!("EVAL \"{RENEW}\" 1 {key} {OWNER} {lease_ms}"),
                ),
            };
            Self { take, renew, renewals: 0, is_waiting: false }
        };
        ["k", "lock:0", "order:0", "4711"].map(holder).into()
    }
}

/// A key that nobody renews.
struct Abandoned {
    is_lock: bool,
    /// No request that is sent after this time may find it.
    gone_after_ms: i64,
}

enum Request {
    OfHolder(usize),
    Set { key: String, is_lock: bool, ttl_ms: i64 },
    Probe { sent_ms: i64 },
}

struct Model {
    random: SmallRng,
    holders: Vec<Holder>,
    abandoned: BTreeMap<String, Abandoned>,
    /// By the names of their connections.
    pending: BTreeMap<String, Request>,
    requests: u64,
    /// What the present fault may still add to a lock, and to any key.
    allowance_ms: (i64, i64),
    /// How many abandoned locks and other keys were seen to end.
    ended: [usize; 2],
}

impl Model {
    fn run(&mut self, host: &mut impl Host, ms: i64) {
        let end_ms = host.now_ms() + ms;
        while host.now_ms() < end_ms {
            self.send_due(host);
            for (connection, reply) in host.step() {
                self.receive(&connection, &reply, host.now_ms());
            }
            for request in host.take_closed().iter().filter_map(|connection| self.pending.remove(connection)) {
                if let Request::OfHolder(nth) = request {
                    self.holders[nth].is_waiting = false;
                }
            }
        }
    }

    fn send(&mut self, host: &mut impl Host, text: &str, request: Request) {
        self.requests += 1;
        let connection = format!("c{}", self.requests);
        host.request(&connection, text);
        self.pending.insert(connection, request);
    }

    fn send_due(&mut self, host: &mut impl Host) {
        for nth in 0..self.holders.len() {
            let holder = &mut self.holders[nth];
            if !std::mem::replace(&mut holder.is_waiting, true) {
                let text = if holder.renewals == 0 { holder.take.clone() } else { holder.renew.clone() };
                self.send(host, &text, Request::OfHolder(nth));
            }
        }

        // One-time codes, also under names that a renewed lock has: `4711` must teach the server nothing about them.
        if self.random.random_ratio(1, 10) && self.pending.len() < 30 {
            let (prefix, is_lock) =
                *[("lock:", true), ("code:", false), ("", false)].choose(&mut self.random).expect("some");
            let (key, ttl_ms) = (format!("{prefix}{}", 10_000 + self.requests), self.random.random_range(500..12_000));
            self.send(host, &format!("SET {key} {OWNER} NX PX {ttl_ms}"), Request::Set { key, is_lock, ttl_ms });
        }

        if self.random.random_ratio(1, 3) {
            let keys = Vec::from_iter(self.abandoned.keys().map(String::as_str));
            let text = format!("EVAL_RO \"{EXISTING}\" {} {}", keys.len(), keys.join(" "));
            self.send(host, &text, Request::Probe { sent_ms: host.now_ms() });
        }
    }

    fn receive(&mut self, connection: &str, reply: &str, now_ms: i64) {
        match self.pending.remove(connection) {
            Some(Request::OfHolder(nth)) => {
                let holder = &mut self.holders[nth];
                assert!(matches!(reply, ":1" | "+OK"), "a living holder gets {reply} at {now_ms}: {}", holder.take);
                (holder.renewals, holder.is_waiting) = (holder.renewals + 1, false);
            }
            Some(Request::Set { key, is_lock, ttl_ms }) => {
                let allowance_ms = self.allowance_ms.1 + if is_lock { self.allowance_ms.0 } else { 0 };
                self.abandoned.insert(key, Abandoned { is_lock, gone_after_ms: now_ms + ttl_ms + allowance_ms });
            }
            Some(Request::Probe { sent_ms }) => self.judge_probe(sent_ms, reply),
            None => {}
        }
    }

    fn judge_probe(&mut self, sent_ms: i64, reply: &str) {
        let existing = reply.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or_else(|| panic!("{reply}"));
        for (key, it) in self.abandoned.extract_if(.., |_, it| sent_ms > it.gone_after_ms + TOLERANCE_MS) {
            let what = if it.is_lock { "a dead holder's lock" } else { "a key that is no lock" };
            let late_ms = sent_ms - it.gone_after_ms;
            assert!(existing.split(' ').all(|found| found != key), "{what} is {late_ms} ms late at {sent_ms}: {key}");
            self.ended[usize::from(it.is_lock)] += 1;
        }
    }

    /// From now on, and until the next call, locks and other keys may last longer by these times.
    fn allow(&mut self, locks_ms: i64, all_ms: i64) {
        self.allowance_ms = (locks_ms, all_ms);
        for it in self.abandoned.values_mut() {
            it.gone_after_ms += all_ms + if it.is_lock { locks_ms } else { 0 };
        }
    }

    fn suffer<H: Host>(&mut self, host: &mut H) {
        let stall = Stall {
            kind: *StallKind::ALL.choose(&mut self.random).expect("there are stalls"),
            ms: *[2500, 5000, 14_000, 45_000].choose(&mut self.random).expect("there are times"),
        };
        // During the stall, or just after the first sync that follows it.
        let crash_after_ms = [self.random.random_range(0..stall.ms), stall.ms + 100][self.random.random_range(0..2)];
        let crash = self.random.random_ratio(1, 2).then(|| (crash_after_ms, self.random.random_range(100..15_000)));

        // Each stall less its first second, and each outage and two seconds.
        let stalled_ms = if stall.kind == StallKind::SlowDisk { stall.ms * 2 / 3 + 4000 } else { stall.ms - 1000 };
        let down_ms = crash.map_or(0, |(_, down_ms)| down_ms + 2000 + 1000);
        let failovers = i64::from(stall.kind != StallKind::SlowCommand) + i64::from(crash.is_some());
        self.allow(stalled_ms + down_ms, failovers * H::FAILOVER_MS_MAX);

        let began_ms = host.now_ms();
        host.stall(stall);
        if let Some((after_ms, down_ms)) = crash {
            self.run(host, began_ms + after_ms - host.now_ms());
            host.crash(down_ms, self.random.random());
            self.run(host, down_ms);
        }
        self.run(host, (began_ms + stall.ms - host.now_ms()).max(0) + 7000);
        self.allow(0, 0);
    }
}

/// Returns how many abandoned keys that are no locks, and how many locks, were seen to end.
pub(super) fn play_on(mut host: impl Host, seed: u64) -> [usize; 2] {
    let mut random = SmallRng::seed_from_u64(seed);
    let (holders, abandoned, pending) = (Holder::all(&mut random), BTreeMap::new(), BTreeMap::new());
    let mut model = Model { random, holders, abandoned, pending, requests: 0, allowance_ms: (0, 0), ended: [0; 2] };

    for _ in 0..STALLS_PER_SEED {
        let quiet_ms = model.random.random_range(3000..8000);
        model.run(&mut host, quiet_ms);
        model.suffer(&mut host);
    }

    let before = Vec::from_iter(model.holders.iter().map(|holder| holder.renewals));
    model.run(&mut host, 15_000);
    assert!(model.holders.iter().zip(before).all(|(holder, before)| holder.renewals > before), "no server answers");
    model.ended
}
