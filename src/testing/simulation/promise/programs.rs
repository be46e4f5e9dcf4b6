//! Programs that nest, renew, release out of order and forget, and a rival that tries all their locks.
//!
//! Each program has a key of its own, sends one request at a time, and gives it up after three seconds. A request
//! without a reply may have run, so it can only lower what the program relies on.

use super::hosts::{Host, Outage};
use crate::testing::transcript::LockCall;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

const LEASES_MS: [i64; 5] = [4000, 8000, 8000, 20_000, 90_000];
const TIMEOUT_MS: i64 = 3000;
/// A request runs within this time, or never.
const DELAY_MS_MAX: i64 = 5000;
const RIVAL_EVERY_MS: i64 = 500;

/// Takes and releases each free key, and returns their names.
const RIVAL: &str = "local free = {} for _, k in ipairs(KEYS) do \
                     if redis.call('set', k, 'rival', 'NX') then redis.call('del', k) free[#free + 1] = k end end \
                     return table.concat(free, ' ')";
const RENEW: &str = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('pexpire', KEYS[1], ARGV[2]) end";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// As Redisson's. Its releases set any TTL, as when tasks share a thread id.
    Reentrant,
    /// A thread of a pool, which never nests or renews. An outage loses its release.
    Pooled,
    /// A string of `SET .. NX` with the word `lock`.
    Named,
    /// One without that word, which its holder renews.
    Renewed,
    /// One that nobody renews, so that the server takes it for data.
    Unknown,
    /// A session, which is written without a condition.
    Data,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Take,
    Renew,
    Release,
    /// The `finally` of a call that has thrown. On Redis that call would have worked, so this must not free the lock.
    ReleaseAfterError,
}

#[derive(Debug, Clone, Copy)]
struct Call {
    action: Action,
    lease_ms: i64,
    sent_ms: i64,
}

#[derive(Debug)]
struct Program {
    kind: Kind,
    key: String,
    /// How often it believes that it holds the lock.
    count: i64,
    /// The number of its last request, and that request while it waits for the reply.
    requests: u64,
    pending: Option<Call>,
    next: Option<Action>,
    due_ms: i64,
    /// Whether its next call waits for the end of its lease, or for a fault.
    is_working: bool,
    /// Whether the server must know that the key is a lock.
    is_known: bool,
    /// Nobody else may get the key between these times.
    held_since_ms: i64,
    held_until_ms: i64,
    /// No call may be refused before this time: the end of the outermost lease, or of the last renewal.
    unrefused_until_ms: i64,
    /// The key must be gone after this time.
    gone_after_ms: i64,
}

impl Program {
    fn choose(&mut self, random: &mut SmallRng) -> Action {
        let actions: &[Action] = match self.kind {
            _ if self.count == 0 => &[Action::Take],
            Kind::Reentrant if random.random_ratio(1, 12) => {
                // It forgets its hold, and will reenter that.
                self.count = 0;
                &[Action::Take]
            }
            Kind::Reentrant if self.count > 2 => &[Action::Release],
            Kind::Reentrant => {
                &[Action::Take, Action::Take, Action::Take, Action::Release, Action::Release, Action::Renew]
            }
            Kind::Pooled => &[Action::Release],
            Kind::Named | Kind::Renewed => &[Action::Renew],
            Kind::Unknown | Kind::Data => &[Action::Take],
        };
        self.next.take().unwrap_or_else(|| *actions.choose(random).expect("there are actions"))
    }

    /// Returns the request.
    fn send(&mut self, call: Call) -> String {
        let Call { action, lease_ms, sent_ms } = call;
        (self.pending, self.due_ms) = (Some(call), sent_ms + TIMEOUT_MS);
        self.requests += 1;
        self.gone_after_ms = self.gone_after_ms.max(sent_ms + DELAY_MS_MAX + lease_ms);

        // As on Redis, each request may set a shorter TTL, and the last release frees the lock.
        if action == Action::Release {
            self.count -= 1;
        }
        self.held_until_ms = if self.count == 0 { 0 } else { self.held_until_ms.min(sent_ms + lease_ms) };
        if action == Action::Renew || self.count == 0 {
            self.unrefused_until_ms = 0;
        }

        let (key, owner) = (&self.key, "0f3a9c51d27e4b86");
        match (self.kind, action) {
            (Kind::Reentrant | Kind::Pooled, Action::Take) => LockCall::Lock.request(key, lease_ms),
            (Kind::Reentrant | Kind::Pooled, Action::Renew) => LockCall::Renew.request(key, lease_ms),
            (Kind::Reentrant | Kind::Pooled, _) => LockCall::Unlock.request(key, lease_ms),
            (Kind::Data, _) => format!("SET {key} {owner} PX {lease_ms}"),
            (_, Action::Take) => format!("SET {key} {owner} NX PX {lease_ms}"),
            _ => format!("EVAL \"{RENEW}\" 1 {key} {owner} {lease_ms}"),
        }
    }

    /// Returns whether the call was refused.
    fn receive(&mut self, Call { action, lease_ms, sent_ms }: Call, reply: &str, now_ms: i64) -> bool {
        if reply.starts_with("-ERR forgotten hold") {
            assert!(now_ms >= self.unrefused_until_ms, "a refusal within the outermost lease, at {now_ms}: {self:?}");
            self.next = (action == Action::Take).then_some(Action::ReleaseAfterError);
            return true;
        }

        // The count of the server, which is 1 for a string.
        let count = match reply {
            "+OK" => 1,
            "nil" if action == Action::Take => return false,
            "nil" => 0,
            _ => reply.strip_prefix(':').and_then(|count| count.parse().ok()).unwrap_or_else(|| panic!("{reply}")),
        };
        let is_new = action == Action::Take && count == 1;
        assert!(count > 0 || now_ms >= self.held_until_ms, "the hold has ended early, at {now_ms}: {self:?}");
        self.count = (self.count + i64::from(action == Action::Take)).min(count);
        if self.count == 0 {
            self.held_until_ms = 0;
            return false;
        }

        if is_new || self.held_until_ms <= now_ms {
            self.held_since_ms = now_ms;
        }
        self.held_until_ms = sent_ms + lease_ms;
        if is_new || action == Action::Renew {
            self.unrefused_until_ms = sent_ms + lease_ms;
        }
        self.is_known |= action == Action::Renew;
        false
    }
}

pub(super) struct Programs {
    programs: Vec<Program>,
    random: SmallRng,
    next_rival_ms: i64,
    pub(super) refusals: usize,
    /// When the rival last had a reply.
    pub(super) answered_ms: i64,
}

impl Programs {
    pub(super) fn new(seed: u64) -> Self {
        let strings =
            [(Kind::Named, "lock"), (Kind::Renewed, "order"), (Kind::Unknown, "job"), (Kind::Data, "session")];
        let kinds =
            [(Kind::Reentrant, "k"); 8].into_iter().chain([(Kind::Pooled, "k"); 3]).chain(strings).chain(strings);
        let program = |(nth, (kind, name))| Program {
            kind,
            key: format!("{name}:{nth}"),
            count: 0,
            requests: 0,
            pending: None,
            next: None,
            due_ms: 0,
            is_working: false,
            is_known: matches!(kind, Kind::Reentrant | Kind::Pooled | Kind::Named),
            held_since_ms: 0,
            held_until_ms: 0,
            unrefused_until_ms: 0,
            gone_after_ms: 0,
        };
        let (programs, random) = (kinds.enumerate().map(program).collect(), SmallRng::seed_from_u64(!seed));
        Self { programs, random, next_rival_ms: 0, refusals: 0, answered_ms: 0 }
    }

    /// Ends with requests that have no reply yet.
    pub(super) fn run(&mut self, host: &mut impl Host, ms: i64) {
        let end_ms = host.now_ms() + ms;
        self.send_due(host);
        while host.now_ms() < end_ms {
            for (connection, reply) in host.step() {
                self.receive(&connection, &reply, host.now_ms());
            }
            self.send_due(host);
        }
    }

    fn send_due(&mut self, host: &mut impl Host) {
        let now_ms = host.now_ms();
        if now_ms >= self.next_rival_ms {
            self.next_rival_ms = now_ms + RIVAL_EVERY_MS;
            let keys = Vec::from_iter(self.programs.iter().map(|program| program.key.as_str()));
            host.request(&format!("rival-{now_ms}"), &format!("EVAL \"{RIVAL}\" {} {}", keys.len(), keys.join(" ")));
        }

        for (nth, program) in self.programs.iter_mut().enumerate().filter(|(_, program)| now_ms >= program.due_ms) {
            let (action, lease_ms) = (program.choose(&mut self.random), LEASES_MS.choose(&mut self.random));
            let request =
                program.send(Call { action, lease_ms: *lease_ms.expect("there are leases"), sent_ms: now_ms });
            host.request(&format!("{nth}-{}", program.requests), &request);
        }
    }

    fn receive(&mut self, connection: &str, reply: &str, now_ms: i64) {
        let (sender, number) = connection.split_once('-').expect("a connection of this test");
        let number: i64 = number.parse().expect("a connection of this test");
        let Ok(nth) = sender.parse::<usize>() else { return self.judge_rival(number, reply, now_ms) };

        let program = &mut self.programs[nth];
        let is_awaited = program.requests as i64 == number;
        if let Some(call) = program.pending.take_if(|_| is_awaited) {
            self.refusals += usize::from(program.receive(call, reply, now_ms));

            // Some programs work for long before their first inner call, and some die.
            program.is_working = program.count == 1 && program.held_since_ms == now_ms && self.random.random();
            let is_idle = program.next.is_none() && self.random.random_ratio(1, 20);
            program.due_ms = match program.kind {
                _ if is_idle => now_ms + 120_000,
                Kind::Reentrant if program.is_working => program.held_until_ms - 1000,
                _ => now_ms + self.random.random_range(100..4000),
            };
        }
    }

    fn judge_rival(&mut self, sent_ms: i64, reply: &str, now_ms: i64) {
        self.answered_ms = now_ms;
        let free = reply.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or_else(|| panic!("{reply}"));
        for program in &self.programs {
            if free.split(' ').any(|key| key == program.key) {
                let is_held = program.held_since_ms <= sent_ms && now_ms < program.held_until_ms;
                assert!(!is_held, "a second holder within a confirmed lease, at {now_ms}: {program:?}");
            } else {
                assert!(sent_ms <= program.gone_after_ms, "a key outlives its bounds, at {sent_ms}: {program:?}");
            }
        }
    }

    pub(super) fn note_fault(&mut self, now_ms: i64, outage: Outage) {
        for program in &mut self.programs {
            let may_be_known = !matches!(program.kind, Kind::Unknown | Kind::Data);
            program.gone_after_ms +=
                outage.slack_ms + if may_be_known { outage.down_ms + 2000 + outage.stall_ms } else { 0 };

            // A reply that is still on its way says nothing about the time after the fault.
            if outage.down_ms > 0 {
                program.pending = None;
                if program.kind == Kind::Pooled {
                    (program.count, program.held_until_ms, program.unrefused_until_ms) = (0, 0, 0);
                }
            }
            if std::mem::take(&mut program.is_working) {
                program.due_ms = now_ms;
            }

            let left_ms = program.held_until_ms - now_ms;
            if program.is_known && left_ms > 0 {
                let kept_ms = if outage.keeps_whole_lease { left_ms } else { left_ms.min(60_000) };
                program.held_until_ms = program.held_until_ms.max(now_ms + outage.down_ms + kept_ms);
            } else if outage.trusts_wrong_clock {
                program.held_until_ms = 0;
            }
        }
    }
}
