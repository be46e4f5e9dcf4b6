//! The steps of a thread of the [`Crowd`], from the start of a call to the rest after it.

use super::{Caller, Crowd, Event, Lock, Process, Request, Step, Subscription};
use crate::testing::simulation::turns::ledger::{Call, LockId};
use crate::testing::simulation::turns::servers::Servers;
use rand::RngExt;

impl<S: Servers> Crowd<S> {
    /// `None` if the call is over.
    pub(super) fn step(&self, caller: Caller) -> Option<Step> {
        let (step, current) = self.processes[caller.app].threads[caller.thread];
        (current.number == caller.number).then_some(step)
    }

    pub(super) fn set_step(&mut self, caller: Caller, step: Step) {
        self.processes[caller.app].threads[caller.thread] = (step, caller);
    }

    pub(super) fn lock_of(&self, caller: Caller) -> LockId {
        (self.processes[caller.app].app.db, caller.key)
    }

    pub(super) fn begin_call(&mut self, nth: usize, thread: usize) {
        let Process { app, is_dead, .. } = self.processes[nth];
        if self.is_finishing || is_dead {
            return;
        }
        let caller = Caller {
            number: self.number(),
            key: self.random.random_range(0..app.keys),
            is_reader: match app.lock {
                Lock::Plain => false,
                Lock::ReadWrite { one_writer_in } => !self.random.random_ratio(1, one_writer_in),
            },
            began_us: self.servers.now_us(),
            ..self.processes[nth].threads[thread].1
        };

        self.schedule(app.wait_ms * 1000, nth, Event::Timeout(caller));
        if self.random.random_ratio(app.interrupted_percent, 100) {
            let after_us = self.random.random_range(0..200_000);
            self.schedule(after_us, nth, Event::Interrupt(caller));
        }
        self.request(caller, Step::FirstAttempt, Request::Take(caller));
    }

    pub(super) fn continue_call(&mut self, request: Request, is_success: bool) {
        let (Request::Take(caller) | Request::Release(caller)) = request;
        let app = self.processes[caller.app].app;
        match (request, self.step(caller)) {
            (Request::Release(_), Some(_)) => self.rest(caller),
            (Request::Take(_), None) if is_success => {
                self.ledger.orphans += 1;
                self.send(caller.app, Request::Release(caller));
            }
            (_, None) => {}
            _ if is_success => self.end_wait(caller, true),
            _ if self.servers.now_us() >= caller.began_us + app.wait_ms * 1000 => self.end_wait(caller, false),
            _ if self.processes[caller.app].is_dead => self.end_wait(caller, false),
            (_, Some(Step::FirstAttempt)) => self.subscribe(caller),
            _ => self.sleep(caller),
        }
    }

    fn subscribe(&mut self, caller: Caller) {
        self.set_step(caller, Step::Subscribing);
        let process = &mut self.processes[caller.app];
        let listener = caller.number as usize % process.app.listeners;
        let new = || Subscription { listener, ..Subscription::default() };
        let subscription = process.subscriptions.entry(caller.key).or_insert_with(new);
        subscription.users += 1;
        subscription.joining.push(caller);
        if subscription.is_confirmed {
            self.confirm(caller.app, caller.key);
        } else if subscription.users == 1 {
            self.tell_listener(caller.app, "SUBSCRIBE", caller.key);
        }
    }

    pub(super) fn confirm(&mut self, app: usize, key: usize) {
        let Some(subscription) = self.processes[app].subscriptions.get_mut(&key) else { return };
        subscription.is_confirmed = true;
        for caller in std::mem::take(&mut subscription.joining) {
            self.request(caller, Step::LaterAttempt, Request::Take(caller));
        }
    }

    /// The semaphore is not fair: a thread that finds a permit passes those that sleep.
    fn sleep(&mut self, caller: Caller) {
        let subscription = self.processes[caller.app].subscriptions.get_mut(&caller.key).expect("it has subscribed");
        if subscription.permits > 0 {
            subscription.permits -= 1;
            self.request(caller, Step::LaterAttempt, Request::Take(caller));
        } else {
            subscription.sleepers.push_back(caller);
            self.set_step(caller, Step::Sleeping);
        }
    }

    pub(super) fn unpark(&mut self, app: usize, key: usize) {
        while let Some(subscription) = self.processes[app].subscriptions.get_mut(&key).filter(|it| it.permits > 0)
            && let Some(caller) = subscription.sleepers.pop_front()
        {
            subscription.permits -= 1;
            self.request(caller, Step::LaterAttempt, Request::Take(caller));
        }
    }

    pub(super) fn end_wait(&mut self, caller: Caller, is_granted: bool) {
        let Caller { app, is_reader, began_us, .. } = caller;
        self.ledger.calls.push(Call { app, is_reader, began_us, ended_us: self.servers.now_us(), is_granted });
        self.unsubscribe(caller);
        if is_granted {
            self.ledger.work_began(self.lock_of(caller), is_reader);
            self.set_step(caller, Step::Working);
            self.schedule(self.processes[app].app.work_ms * 1000, app, Event::WorkDone(caller));
        } else {
            self.rest(caller);
        }
    }

    /// A request that is on its way still runs.
    pub(super) fn interrupt(&mut self, caller: Caller) {
        if matches!(self.step(caller), Some(Step::FirstAttempt | Step::LaterAttempt | Step::Sleeping)) {
            self.unsubscribe(caller);
            let successor = Caller { number: self.number(), id: self.number(), ..caller };
            self.rest(successor);
        }
    }

    fn unsubscribe(&mut self, caller: Caller) {
        if self.step(caller) == Some(Step::FirstAttempt) {
            return;
        }
        let subscriptions = &mut self.processes[caller.app].subscriptions;
        let subscription = subscriptions.get_mut(&caller.key).expect("it has subscribed");
        subscription.sleepers.retain(|sleeper| sleeper.number != caller.number);
        subscription.users -= 1;
        if subscription.users == 0 {
            self.tell_listener(caller.app, "UNSUBSCRIBE", caller.key);
            self.processes[caller.app].subscriptions.remove(&caller.key);
            self.ledger.unsubscribed(self.lock_of(caller), caller.app);
        }
    }

    fn rest(&mut self, caller: Caller) {
        self.set_step(caller, Step::Idle);
        let pause_us = self.random.random_range(0..=2000 * self.processes[caller.app].app.pause_ms);
        self.schedule(pause_us, caller.app, Event::Begin(caller.thread));
    }
}
