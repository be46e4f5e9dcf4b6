//! Processes of different sizes that wait for one hot lock as Redisson does, while leaders crash and change, and while
//! processes hang.
//!
//! A thread sleeps until a message wakes it, however long that takes. So a run only ends if no free lock stays
//! unannounced.

use super::World;
use super::modes::LISTENER;
use crate::base::limits::TURN_MS;
use crate::storage::journal::NodeId;
use rand::Rng;
use std::collections::VecDeque;

/// The process of each thread.
const THREADS: [usize; 12] = [0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 2, 2];
const PROCESSES: usize = 3;
const WORK_US: i64 = 10_000;
const HANG_US: i64 = 400_000;
/// Orders begin for this long.
const SALE_US: i64 = 3_000_000;
const END_US: i64 = 60_000_000;

const CHANNEL: &str = "redisson_lock__channel:{k}";
/// Both scripts can be repeated after a lost reply. The lease is longer than a run.
const TAKE: &str = "if redis.call('exists', KEYS[1]) > redis.call('hexists', KEYS[1], ARGV[2]) then return 1 end \
                    redis.call('hset', KEYS[1], ARGV[2], 1) redis.call('pexpire', KEYS[1], ARGV[1])";
const RELEASE: &str = "if redis.call('hdel', KEYS[1], ARGV[1]) == 1 then redis.call('publish', KEYS[2], 0) end";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Step {
    #[default]
    Idle,
    FirstAttempt,
    LaterAttempt,
    Working,
    Releasing,
}

#[derive(Default)]
struct Connection {
    /// Rises with each new connection.
    number: u64,
    server: NodeId,
    /// When it sends its next request; `None` while it waits.
    due_us: Option<i64>,
}

#[derive(Default)]
struct Thread {
    connection: Connection,
    step: Step,
    began_us: i64,
}

#[derive(Default)]
struct Process {
    listener: Connection,
    /// Messages that no thread has used yet.
    permits: usize,
    sleepers: VecDeque<usize>,
    /// Until then, no message wakes a thread.
    hangs_until_us: i64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Faults {
    None,
    Hangs,
    All,
}

struct Sale {
    world: World,
    threads: Vec<Thread>,
    processes: Vec<Process>,
    end_us: i64,
    /// How long each order has waited for the lock.
    waits_us: Vec<i64>,
    /// When each order got the lock.
    grants_us: Vec<i64>,
}

/// Plays one seed. Panics if two threads hold the lock, or if a thread never gets it.
pub(super) fn play(seed: u64) {
    let sale = Sale::run(seed, "yes", Faults::All);
    assert!(sale.waits_us.len() >= THREADS.len(), "each thread has an order");
}

impl Sale {
    fn run(seed: u64, gives_turns: &str, faults: Faults) -> Self {
        let mut sale = Self::open(seed, gives_turns);
        if faults != Faults::All {
            // A few syncs take fifty times as long as this, and would hide a missed turn.
            sale.world.sync_us_max = 40;
        }
        let mut next_fault_us = sale.world.now_us + 500_000;
        while sale.world.now_us < sale.end_us || sale.threads.iter().any(|thread| thread.step != Step::Idle) {
            assert!(sale.world.now_us < END_US, "a thread sleeps although the lock is free");
            sale.world.run(sale.world.now_us + 500);
            sale.world.leader().into_iter().for_each(|leader| sale.world.wake(leader));
            for (name, text) in std::mem::take(&mut sale.world.replies) {
                sale.receive(&name, text);
            }
            (0..PROCESSES).for_each(|nth| sale.run_process(nth));
            (0..THREADS.len()).for_each(|nth| sale.run_thread(nth));

            if faults != Faults::None && (next_fault_us..sale.end_us).contains(&sale.world.now_us) {
                next_fault_us = sale.world.now_us + sale.world.random.random_range(HANG_US..3 * HANG_US);
                sale.fault(faults);
            }
        }
        sale.world.pass(1500);
        sale.world.assert_converged();
        sale
    }

    fn open(seed: u64, gives_turns: &str) -> Self {
        let mut world = World::new(seed);
        world.old_until_us.clear();
        let leader = world.wait_for_leader(None);
        let is_set = (0..50).any(|_| {
            world.pass(100);
            world.ask(leader, "admin", &format!("CONFIG SET lock-turns {gives_turns}")).as_deref() == Some("+OK")
        });
        assert!(is_set, "the feature level does not rise");

        let connection = || Connection { number: 0, server: leader, due_us: Some(0) };
        Self {
            threads: THREADS.map(|_| Thread { connection: connection(), ..Thread::default() }).into(),
            processes: (0..PROCESSES).map(|_| Process { listener: connection(), ..Process::default() }).collect(),
            end_us: world.now_us + SALE_US,
            waits_us: Vec::new(),
            grants_us: Vec::new(),
            world,
        }
    }

    /// Subscribes, and wakes one thread for each message.
    fn run_process(&mut self, nth: usize) {
        let (process, now_us) = (&mut self.processes[nth], self.world.now_us);
        if process.listener.due_us.take_if(|due_us| *due_us <= now_us).is_some() {
            let name = format!("{nth}.{}{LISTENER}", process.listener.number);
            self.world.request(process.listener.server, &name, &format!("SUBSCRIBE {CHANNEL}"));
        }
        while process.permits > 0
            && process.hangs_until_us <= now_us
            && let Some(sleeper) = process.sleepers.pop_front()
        {
            process.permits -= 1;
            self.threads[sleeper].connection.due_us = Some(now_us);
        }
    }

    fn run_thread(&mut self, nth: usize) {
        let (thread, now_us) = (&mut self.threads[nth], self.world.now_us);
        if thread.connection.due_us.take_if(|due_us| *due_us <= now_us).is_none() {
            return;
        }
        match thread.step {
            Step::Idle if now_us >= self.end_us => return,
            Step::Idle => (thread.step, thread.began_us) = (Step::FirstAttempt, now_us),
            Step::Working => thread.step = Step::Releasing,
            _ => {}
        }

        let owner = format!("{}b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:{nth}", THREADS[nth]);
        let request = match thread.step {
            Step::Releasing => format!("EVAL \"{RELEASE}\" 2 k {CHANNEL} {owner}"),
            _ => format!("EVAL \"{TAKE}\" 1 k 600000 {owner}"),
        };
        self.world.request(thread.connection.server, &format!("{nth}.{}", thread.connection.number), &request);
    }

    fn receive(&mut self, name: &str, text: Option<String>) {
        let (nth, number) = name.trim_end_matches(LISTENER).split_once('.').expect("a client and its connection");
        let (nth, now_us): (usize, _) = (nth.parse().expect("a number"), self.world.now_us);
        let is_listener = name.ends_with(LISTENER);
        let connection =
            if is_listener { &mut self.processes[nth].listener } else { &mut self.threads[nth].connection };
        if connection.number.to_string() != number {
            return;
        }

        match text {
            None => {
                let (number, server) = (connection.number + 1, connection.server % 3 + 1);
                *connection = Connection { number, server, due_us: Some(now_us + 20_000) };
            }
            Some(text) if is_listener => self.processes[nth].permits += usize::from(text.starts_with("[\"message")),
            Some(text) => self.continue_order(nth, &text),
        }
    }

    fn continue_order(&mut self, nth: usize, reply: &str) {
        let now_us = self.world.now_us;
        let is_held = self.threads.iter().any(|thread| thread.step == Step::Working);
        let thread = &mut self.threads[nth];
        let (step, pause_us) = match (thread.step, reply) {
            (Step::Releasing, "nil") => (Step::Idle, self.world.random.random_range(0..2 * WORK_US)),
            (_, "nil") => {
                assert!(!is_held, "two threads hold the lock");
                self.waits_us.push(now_us - thread.began_us);
                self.grants_us.push(now_us);
                (Step::Working, WORK_US)
            }
            (Step::FirstAttempt, ":1") => (Step::LaterAttempt, 0),
            (Step::LaterAttempt, ":1") => return self.processes[THREADS[nth]].sleepers.push_back(nth),
            (step, _) => panic!("{step:?} gets {reply}"),
        };
        (thread.step, thread.connection.due_us) = (step, Some(now_us + pause_us));
    }

    fn fault(&mut self, faults: Faults) {
        let world = &mut self.world;
        let Some(leader) = world.leader() else { return };
        match world.random.random_range(0..3) {
            0 if faults == Faults::All => {
                world.crash(leader, 0.5);
                world.restart_after(leader, 100);
            }
            1 if faults == Faults::All => world.transfer_leadership(leader, leader % 3 + 1),
            _ => self.processes[world.random.random_range(0..PROCESSES)].hangs_until_us = world.now_us + HANG_US,
        }
    }

    /// The longest wait after the first second, in which the lock becomes hot.
    fn longest_wait_us(&self) -> i64 {
        let begun = self.grants_us.iter().zip(&self.waits_us).map(|(grant_us, wait_us)| (grant_us - wait_us, *wait_us));
        let late = begun.filter(|(began_us, _)| *began_us > self.end_us - SALE_US + 1_000_000);
        late.map(|(_, wait_us)| wait_us).max().expect("there are orders")
    }

    /// The times between two grants while orders begin, shortest first.
    fn gaps_us(&self) -> Vec<i64> {
        let pairs = self.grants_us.windows(2).filter(|pair| pair[1] < self.end_us);
        let mut gaps_us: Vec<_> = pairs.map(|pair| pair[1] - pair[0]).collect();
        gaps_us.sort_unstable();
        gaps_us
    }
}

#[test]
fn threads_of_large_and_small_processes_wait_about_one_round() {
    let [with_turns, without] = ["yes", "no"].map(|gives_turns| Sale::run(1, gives_turns, Faults::None));
    let gaps_us = with_turns.gaps_us();
    let round_us = gaps_us[gaps_us.len() / 2] * THREADS.len() as i64;

    let (longest_us, control_us) = (with_turns.longest_wait_us(), without.longest_wait_us());
    assert!(longest_us < round_us * 3 / 2, "a wait of {longest_us} µs, with rounds of {round_us}");
    assert!(control_us > round_us * 3 / 2, "without turns, a wait of only {control_us} µs");
    assert!(with_turns.waits_us.len() * 100 >= without.waits_us.len() * 95, "turns cost orders");
}

#[test]
fn hanging_process_leaves_the_lock_free_for_one_turn() {
    let [with_turns, without] = ["yes", "no"].map(|gives_turns| Sale::run(1, gives_turns, Faults::Hangs).gaps_us());
    let (longest_us, control_us) = (with_turns[with_turns.len() - 1], without[without.len() - 1]);
    assert!(longest_us > WORK_US + TURN_MS * 1000, "no turn was missed");
    assert!(longest_us <= control_us + (TURN_MS + 5) * 1000, "a gap of {longest_us} µs, against {control_us}");
}
