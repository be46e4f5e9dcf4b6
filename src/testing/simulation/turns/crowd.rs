//! [`Crowd`]: processes whose threads take locks as those of Redisson do.
//!
//! A thread tries, joins the subscription of its process, tries again, and then sleeps on a semaphore until a message
//! or the end of its wait. All threads of a process share its pool of connections. Leases outlast a run, so the crowd
//! itself releases what interrupted and dead threads leave behind.

mod connections;
mod threads;

use super::ledger::Ledger;
use super::servers::{OneServer, Servers};
use crate::testing::simulation::modes::LISTENER;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, VecDeque};

/// A pool opens so many connections at first.
const POOL_IDLE: usize = 24;
const FINISH_US_MAX: i64 = 60_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lock {
    Plain,
    ReadWrite { one_writer_in: u32 },
}

/// What one process does. Without threads, it only subscribes to the first lock.
#[derive(Clone, Copy)]
pub(super) struct App {
    pub(super) lock: Lock,
    /// Each call picks one of so many locks.
    pub(super) keys: usize,
    pub(super) threads: usize,
    pub(super) pool: usize,
    /// Each subscription uses one of so many connections.
    pub(super) listeners: usize,
    pub(super) db: usize,
    pub(super) start_ms: i64,
    pub(super) wait_ms: i64,
    pub(super) work_ms: i64,
    /// The mean time between two calls of a thread.
    pub(super) pause_ms: i64,
    /// It notices each reply and message so much later, as a process does that lacks CPU time.
    pub(super) lag_ms: i64,
    /// So many calls are interrupted within 200 ms, unless they have got the lock by then.
    pub(super) interrupted_percent: u32,
}

impl Default for App {
    /// A process of the benchmark.
    fn default() -> Self {
        let (lock, keys, threads, pool, listeners, db) = (Lock::Plain, 1, 25, 64, 1, 0);
        let (start_ms, wait_ms, work_ms, pause_ms, lag_ms, interrupted_percent) = (0, 5000, 2, 10, 0, 0);
        Self {
            lock,
            keys,
            threads,
            pool,
            listeners,
            db,
            start_ms,
            wait_ms,
            work_ms,
            pause_ms,
            lag_ms,
            interrupted_percent,
        }
    }
}

/// One call of a thread. It is over once the thread has another `number`.
#[derive(Clone, Copy)]
struct Caller {
    app: usize,
    thread: usize,
    number: u64,
    /// Its id in the owner. An interrupted thread is replaced.
    id: u64,
    key: usize,
    is_reader: bool,
    began_us: i64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Idle,
    FirstAttempt,
    Subscribing,
    LaterAttempt,
    Sleeping,
    Working,
    Releasing,
}

#[derive(Clone, Copy)]
enum Request {
    Take(Caller),
    Release(Caller),
}

enum Event {
    Begin(usize),
    Timeout(Caller),
    Interrupt(Caller),
    WorkDone(Caller),
    Send(Request),
    Replied(Request, String, bool),
    Subscribed(usize),
    Message(usize, bool),
    /// A sleeping thread needs some time to take a permit, so another one can be faster.
    Unpark(usize),
    /// With the number of a listener.
    Resubscribe(usize),
}

/// What the threads of a process share that wait for one lock.
#[derive(Default)]
struct Subscription {
    listener: usize,
    users: usize,
    is_confirmed: bool,
    joining: Vec<Caller>,
    permits: usize,
    sleepers: VecDeque<Caller>,
}

#[derive(Default)]
struct Process {
    app: App,
    threads: Vec<(Step, Caller)>,
    subscriptions: BTreeMap<usize, Subscription>,
    listeners: Vec<String>,
    idle: VecDeque<String>,
    /// Each with the time at which it was sent, until the reply has arrived.
    busy: BTreeMap<String, (Request, Option<i64>)>,
    /// The requests that wait for a connection, each since that time.
    backlog: VecDeque<(Request, i64)>,
    paused_until_us: i64,
    is_dead: bool,
}

pub(super) struct Crowd<S> {
    pub(super) servers: S,
    processes: Vec<Process>,
    ledger: Ledger,
    /// By time and number, each with its process.
    events: BTreeMap<(i64, u64), (usize, Event)>,
    /// Numbers events, calls, threads and connections.
    last_number: u64,
    random: SmallRng,
    is_finishing: bool,
}

/// The course of a run.
impl<S: Servers> Crowd<S> {
    pub(super) fn new(servers: S, apps: &[App], seed: u64) -> Self {
        let processes = apps.iter().map(|app| Process { app: *app, ..Process::default() }).collect();
        let (ledger, events, random) = (Ledger::default(), BTreeMap::new(), SmallRng::seed_from_u64(seed));
        let mut crowd = Self { servers, processes, ledger, events, last_number: 0, random, is_finishing: false };
        crowd.ledger.checks_bounds = S::IS_PROMPT;

        for (nth, app) in apps.iter().enumerate() {
            let idle = (0..app.pool.min(POOL_IDLE).min(2 * app.threads)).map(|_| crowd.connect(nth, "")).collect();
            crowd.processes[nth].idle = idle;
            if app.threads == 0 {
                crowd.processes[nth].subscriptions.entry(0).or_default();
            }
            crowd.processes[nth].listeners = vec![String::new(); app.listeners];
            (0..app.listeners).for_each(|listener| crowd.handle(nth, Event::Resubscribe(listener)));

            for thread in 0..app.threads {
                let caller =
                    Caller { app: nth, thread, number: 0, id: crowd.number(), key: 0, is_reader: false, began_us: 0 };
                crowd.processes[nth].threads.push((Step::Idle, caller));
                let start_us = app.start_ms * 1000 + crowd.random.random_range(0..=2000 * app.pause_ms);
                crowd.schedule(start_us, nth, Event::Begin(thread));
            }
        }
        crowd
    }

    pub(super) fn run(&mut self, ms: i64) {
        let end_us = self.servers.now_us() + ms * 1000;
        while self.servers.now_us() < end_us {
            let next_us = self.events.first_key_value().map_or(end_us, |((at_us, _), _)| end_us.min(*at_us));
            self.servers.run(next_us).into_iter().for_each(|reply| self.receive(reply));

            let now_us = self.servers.now_us();
            while let Some(entry) = self.events.first_entry().filter(|entry| entry.key().0 <= now_us) {
                let (app, event) = entry.remove();
                match self.processes[app].paused_until_us - now_us {
                    ..=0 => self.handle(app, event),
                    paused_us => self.schedule(paused_us, app, event),
                }
            }
            self.ledger.assert_announced(now_us);
        }
    }

    /// Lets the running calls end.
    pub(super) fn finish(&mut self) -> Ledger {
        self.is_finishing = true;
        let end_us = self.servers.now_us() + FINISH_US_MAX;
        while self.processes.iter().any(|process| process.threads.iter().any(|(step, _)| *step != Step::Idle)) {
            assert!(self.servers.now_us() < end_us, "a thread sleeps although the lock is free");
            self.run(10);
        }
        std::mem::take(&mut self.ledger)
    }

    /// Stops a process, as a garbage collection does.
    pub(super) fn pause(&mut self, app: usize, ms: i64) {
        self.processes[app].paused_until_us = self.servers.now_us() + ms * 1000;
    }

    fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn schedule(&mut self, after_us: i64, app: usize, event: Event) {
        let key = (self.servers.now_us() + after_us, self.number());
        self.events.insert(key, (app, event));
    }

    fn handle(&mut self, app: usize, event: Event) {
        match event {
            Event::Begin(thread) => self.begin_call(app, thread),
            Event::Timeout(caller) if self.step(caller) == Some(Step::Sleeping) => self.end_wait(caller, false),
            Event::Interrupt(caller) => self.interrupt(caller),
            Event::WorkDone(caller) => {
                self.ledger.work_ended(self.lock_of(caller), caller.is_reader);
                self.request(caller, Step::Releasing, Request::Release(caller));
            }
            Event::Send(request) => self.send(app, request),
            Event::Replied(request, connection, is_success) => {
                self.processes[app].busy.remove(&connection);
                self.processes[app].idle.push_back(connection);
                if let Some((next, since_us)) = self.processes[app].backlog.pop_front() {
                    self.ledger.pool_wait_us += self.servers.now_us() - since_us;
                    self.send(app, next);
                }
                self.continue_call(request, is_success);
            }
            Event::Subscribed(key) => self.confirm(app, key),
            Event::Message(key, wakes_all) => {
                let Some(it) = self.processes[app].subscriptions.get_mut(&key) else { return };
                it.permits += if wakes_all { it.sleepers.len() } else { 1 };
                let after_us = self.random.random_range(20..200);
                self.schedule(after_us, app, Event::Unpark(key));
            }
            Event::Unpark(key) => self.unpark(app, key),
            Event::Resubscribe(listener) => {
                self.processes[app].listeners[listener] = self.connect(app, LISTENER);
                let own = self.processes[app].subscriptions.iter().filter(|(_, it)| it.listener == listener);
                let keys: Vec<_> = own.map(|(key, _)| *key).collect();
                keys.into_iter().for_each(|key| self.tell_listener(app, "SUBSCRIBE", key));
            }
            Event::Timeout(_) => {}
        }
    }
}

impl Crowd<OneServer> {
    /// Closes the connections of a process, except for those whose replies may have granted a lock.
    pub(super) fn kill(&mut self, app: usize) {
        self.processes[app].is_dead = true;
        for (_, caller) in self.processes[app].threads.clone() {
            self.interrupt(caller);
        }

        let process = &mut self.processes[app];
        for connection in process.idle.drain(..).chain(process.listeners.clone()) {
            self.servers.close(&connection);
        }
        process.subscriptions.keys().for_each(|key| self.ledger.unsubscribed((process.app.db, *key), app));
    }
}
