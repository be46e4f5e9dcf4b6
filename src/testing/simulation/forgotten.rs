//! Threads that use reentrant locks as Redisson's do, while the leader fails or stalls. Each has a lock of its own.
//!
//! A thread sends each request once, and gives up after three seconds. It counts only the holds that it knows of, and
//! the replies say how many the server has. So the model sees both a forgotten hold that stays, and a known one that
//! ends.

use super::World;
use super::mistakes::reveals;
use crate::base::mistake::Mistake;
use crate::testing::size::seeds;
use crate::testing::transcript::LockCall::{self, Lock, Read, Renew, Unlock, Unread, Unwrite, Write};
use rand::RngExt;

const LEASE_MS: i64 = 5000;
const TIMEOUT_US: i64 = 3_000_000;
const STALL_MS: i64 = 3500;
const STEP_MS: i64 = 50;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    LeaderCrashes,
    /// The next leader hands over at once, as when the best node returns.
    LeaderCrashesAndMoves,
    AllCrash,
    LeaderIsCutOff,
    DisksStall,
    AllFreeze,
    PlannedFailover,
}

const FAULTS: [Fault; 7] = [
    Fault::LeaderCrashes,
    Fault::LeaderCrashesAndMoves,
    Fault::AllCrash,
    Fault::LeaderIsCutOff,
    Fault::DisksStall,
    Fault::AllFreeze,
    Fault::PlannedFailover,
];

/// The hold that a thread keeps around its inner calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outer {
    /// A pooled thread, which takes the lock for one order after the other.
    None,
    /// Taken without a lease, so that Redisson renews it.
    Renewed,
    LongLease,
    /// A job that outlasts its lease through its inner calls. The first of them precedes the fault.
    Job,
    /// The same with the first inner call after the fault. After a break, this one gets errors.
    LateJob,
}

struct Thread {
    outer: Outer,
    /// How it takes and releases an inner hold.
    calls: [LockCall; 2],
    has_inner_hold: bool,
    /// The request whose reply it waits for. Each has a connection of its own.
    pending: Option<LockCall>,
    requests: u64,
    /// When it sends its next request, or gives up.
    due_us: i64,
    /// Whether the server had more holds than the thread knew of, at the last grant and at any.
    is_stuck: bool,
    has_forgotten: bool,
    has_lost_outer_hold: bool,
    was_refused: bool,
}

struct Shop<'a> {
    world: &'a mut World,
    threads: Vec<Thread>,
    next_renewal_us: i64,
}

impl<'a> Shop<'a> {
    fn open(world: &'a mut World) -> Self {
        let (plain, write, read) = ([Lock, Unlock], [Write, Unwrite], [Read, Unread]);
        let pool = [plain, plain, plain, plain, write, write].map(|calls| (Outer::None, calls));
        let holders = [Outer::Renewed, Outer::LongLease, Outer::Job, Outer::LateJob].map(|outer| (outer, plain));

        let leader = world.wait_for_leader(None);
        let begin = |(nth, (outer, calls)): (usize, (Outer, [LockCall; 2]))| {
            if outer != Outer::None {
                let call = if calls == plain { Lock } else { Write };
                let request =
                    call.request(&format!("k{nth}"), if outer == Outer::LongLease { 600_000 } else { LEASE_MS });
                assert_eq!(world.ask(leader, "setup", &request).as_deref(), Some(":1"));
            }
            let is_early = matches!(outer, Outer::None | Outer::Job);
            Thread {
                outer,
                calls,
                has_inner_hold: false,
                pending: None,
                requests: 0,
                due_us: world.now_us + if is_early { world.random.random_range(0..400_000) } else { 2_500_000 },
                is_stuck: false,
                has_forgotten: false,
                has_lost_outer_hold: false,
                was_refused: false,
            }
        };
        let threads = pool.into_iter().chain(holders).chain([(Outer::Job, read)]).enumerate().map(begin).collect();
        Self { next_renewal_us: world.now_us + LEASE_MS * 1000 / 3, world, threads }
    }

    fn run(&mut self, ms: i64) {
        for _ in 0..ms / STEP_MS {
            self.world.pass(STEP_MS);
            for (connection, reply) in std::mem::take(&mut self.world.replies) {
                let awaits = |nth: &usize| connection == format!("{nth}-{}", self.threads[*nth].requests);
                if let Some(nth) = (0..self.threads.len()).find(awaits) {
                    self.finish(nth, reply.as_deref());
                }
            }
            (0..self.threads.len()).for_each(|nth| self.act(nth));
            self.renew();
        }
    }

    fn act(&mut self, nth: usize) {
        let thread = &mut self.threads[nth];
        if self.world.now_us < thread.due_us {
            return;
        }
        if thread.pending.is_some() {
            return self.finish(nth, None);
        }
        // A real node would keep the request of a new connection for the next leader, and the simulator refuses it.
        if self.world.ids().into_iter().any(|id| self.world.is_changing(id)) {
            return;
        }

        let call = thread.calls[usize::from(thread.has_inner_hold)];
        (thread.pending, thread.due_us) = (Some(call), self.world.now_us + TIMEOUT_US);
        thread.requests += 1;
        match self.world.leader() {
            Some(leader) => {
                let connection = format!("{nth}-{}", thread.requests);
                self.world.request(leader, &connection, &call.request(&format!("k{nth}"), LEASE_MS));
            }
            None => self.finish(nth, None),
        }
    }

    /// Without a reply the call throws. The thread then believes that it has no inner hold.
    fn finish(&mut self, nth: usize, reply: Option<&str>) {
        let thread = &mut self.threads[nth];
        let Some(call) = thread.pending.take() else { return };
        thread.due_us = self.world.now_us + self.world.random.random_range(100_000..500_000);
        let is_refused = reply.is_some_and(|reply| reply.starts_with("-ERR forgotten hold"));
        thread.was_refused |= is_refused;
        thread.has_inner_hold = call == thread.calls[0] && reply.is_some() && !is_refused;

        let Some(reply) = reply.filter(|_| !is_refused) else { return };
        assert!(reply.starts_with(':'), "thread {nth} has lost an inner hold: {reply}");
        if thread.outer == Outer::None && thread.has_inner_hold {
            thread.is_stuck = reply != ":1";
            thread.has_forgotten |= thread.is_stuck;
        } else if call == Lock {
            thread.has_lost_outer_hold |= reply == ":1" && !thread.was_refused;
        }
    }

    fn renew(&mut self) {
        let Some(leader) = self.world.leader().filter(|_| self.world.now_us >= self.next_renewal_us) else { return };
        self.next_renewal_us = self.world.now_us + LEASE_MS * 1000 / 3;
        for (nth, _) in self.threads.iter().enumerate().filter(|(_, thread)| thread.outer == Outer::Renewed) {
            let connection = format!("renewal-{}", self.world.now_us);
            self.world.request(leader, &connection, &Renew.request(&format!("k{nth}"), LEASE_MS));
        }
    }

    fn suffer(&mut self, fault: Fault) {
        let leader = self.world.wait_for_leader(None);
        let crash = |world: &mut World, id| {
            world.crash(id, 0.5);
            world.restart_after(id, 600);
        };
        match fault {
            Fault::LeaderCrashes | Fault::LeaderCrashesAndMoves => crash(self.world, leader),
            Fault::AllCrash => self.world.ids().into_iter().for_each(|id| crash(self.world, id)),
            Fault::LeaderIsCutOff => self.world.isolate(leader),
            Fault::DisksStall => self.world.ids().into_iter().for_each(|id| self.world.stall_disk(id, STALL_MS)),
            Fault::AllFreeze => self.world.ids().into_iter().for_each(|id| self.world.pause(id, STALL_MS)),
            Fault::PlannedFailover => self.world.transfer_leadership(leader, leader % 3 + 1),
        }

        // A burst of orders meets the fault.
        let pool = self.threads.iter_mut().filter(|thread| thread.outer == Outer::None && thread.pending.is_none());
        pool.for_each(|thread| thread.due_us = 0);
        self.run(2000);

        let moves = fault == Fault::LeaderCrashesAndMoves;
        let first = self.world.leader().filter(|_| moves);
        first.into_iter().for_each(|first| self.world.transfer_leadership(first, first % 3 + 1));
        self.run(STALL_MS - 2000);
        assert!(!moves || first.is_some() && self.world.leader() != first, "the leadership has not moved");
        self.world.heal();
    }
}

/// Panics if a known hold ends or is refused, or if a forgotten one stays. Returns how many threads have forgotten a
/// hold.
fn play_fault(world: &mut World, fault: Fault) -> usize {
    let mut shop = Shop::open(world);
    shop.run(1000);
    let term = shop.world.term();
    shop.suffer(fault);
    shop.run(2 * LEASE_MS + 4000);

    // An election during a stall is a second break, before which the thread may have reentered its hold.
    let has_election = shop.world.term() > term + u64::from(fault == Fault::PlannedFailover);
    let has_two_breaks = has_election && matches!(fault, Fault::DisksStall | Fault::AllFreeze);
    for (nth, thread) in shop.threads.iter().enumerate() {
        assert!(!thread.is_stuck || has_two_breaks, "{fault:?}: the forgotten hold of thread {nth} stays");
        assert!(!thread.has_lost_outer_hold, "{fault:?}: {:?} has lost its hold without an error", thread.outer);
        let may_be_refused = thread.outer == Outer::None || (thread.outer == Outer::LateJob && has_election);
        assert!(!thread.was_refused || may_be_refused, "{fault:?}: {:?} was refused", thread.outer);
    }

    // The count of its reads says nothing about the write lock.
    let (leader, writer) = (shop.world.wait_for_leader(None), shop.threads.len() - 1);
    let mode = shop.world.ask(leader, "check", &format!("HGET k{writer} mode"));
    assert_eq!(mode.as_deref(), Some("\"write\""), "{fault:?}: the writer that reads has lost its hold");
    shop.threads.iter().filter(|thread| thread.has_forgotten).count()
}

/// Plays one seed, with one of the faults.
pub(super) fn play(seed: u64) {
    play_fault(&mut World::new(seed), FAULTS[seed as usize % FAULTS.len()]);
}

#[test]
fn forgotten_holds_end_after_each_fault_and_known_holds_stay() {
    for fault in FAULTS {
        let forgotten: usize = seeds(2).map(|seed| play_fault(&mut World::new(seed), fault)).sum();
        assert_eq!(forgotten > 0, fault != Fault::PlannedFailover, "{fault:?} has left {forgotten} forgotten holds");
    }
}

#[test]
fn planned_failover_neither_begins_nor_ends_a_doubt() {
    reveals(Mistake::BreakAtPlannedChange, |world| _ = play_fault(world, Fault::PlannedFailover));
    reveals(Mistake::ForgetBreak, |world| _ = play_fault(world, Fault::LeaderCrashesAndMoves));
}
