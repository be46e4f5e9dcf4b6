//! Observers: server commands that the engine notifies of events.
//!
//! The slow log, MONITOR, LATENCY, MIGRATE and SYNC keep their state next to their commands. The engine uses them only
//! through [`Observer`].

use super::{Context, RegisteredCommand, ServerCommand};
use crate::base::time::Millis;
use crate::config::Config;
use crate::execution::engine::{Engine, Local};
use crate::execution::session::{Client, Session};
use crate::protocol::request::Argv;
use crate::storage::journal::Entry;
use std::any::Any;

/// One call of a command.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) client: &'a Client,
    pub(crate) row: &'static RegisteredCommand,
    pub(crate) argv: Argv<'a>,
    pub(crate) context: Context,
}

/// How a family of server commands reacts to events in the engine. Each method does nothing by default.
pub(crate) trait Observer: Any + Send {
    /// A script is about to run. The engine calls this only if an observer gets all calls.
    fn script_starts(&mut self, _: &mut Engine, _: Call<'_>) {}

    /// The minimum duration of the commands for which the engine calls [`Observer::command_ended`]. By default it never
    /// calls it.
    fn calls_from_us(&self, _: &Config) -> i64 {
        i64::MAX
    }

    /// A command has run.
    fn command_ended(&mut self, _: &mut Engine, _: Call<'_>, _elapsed_us: i64, _blocked: bool) {}

    /// The expiry timer has deleted keys.
    fn expiry_ended(&mut self, _: &mut Engine, _elapsed_us: i64) {}

    /// Whether the engine must build entries even if the journal keeps none.
    fn wants_entries(&self) -> bool {
        false
    }

    /// The engine has appended the changes of a command, script or transaction to the journal; `None` if there were
    /// none. `transaction` is false if the entry has at most one effect besides deletions of expired keys.
    fn entry_appended(&mut self, _: &mut Engine, _: Option<&Entry>, _transaction: bool) {}

    /// A client has published a message. `effects_before` counts the effects of the running command before it.
    fn message_published(&mut self, _effects_before: usize, _db: usize, _: Argv<'_>) {}

    /// The engine runs its timers.
    fn timers_run(&mut self, _: &mut Engine) {}

    /// The next time at which [`Observer::timers_run`] has work.
    fn next_timer(&self) -> Option<Millis> {
        None
    }

    /// The journal has lost entries that were not committed. The engine is about to close all connections and to
    /// rebuild State.
    fn journal_lost(&mut self, _: &mut Engine) {}

    /// Settings have changed.
    fn config_changed(&mut self, _: &Config) {}

    /// A connection has ended, or is about to be closed.
    fn client_left(&mut self, _: &Session) {}
}

/// A family of server commands. The caller of [`Engine::new`] passes all of them.
pub(crate) struct Family {
    /// Its commands.
    pub(crate) commands: &'static [ServerCommand],
    /// Creates the state of the family, if the engine must notify it of events.
    pub(crate) observer: Option<fn() -> Box<dyn Observer>>,
}

impl Family {
    /// A family whose commands keep no state between them.
    pub(crate) const fn new(commands: &'static [ServerCommand]) -> Self {
        Self { commands, observer: None }
    }

    /// A family with state, which the engine notifies of events.
    pub(crate) const fn observing(commands: &'static [ServerCommand], observer: fn() -> Box<dyn Observer>) -> Self {
        Self { commands, observer: Some(observer) }
    }

    /// The commands of all `families`.
    pub(crate) fn commands(families: &[Self]) -> impl Iterator<Item = &'static ServerCommand> {
        families.iter().flat_map(|family| family.commands)
    }
}

/// All observers.
pub(crate) struct Observers {
    /// `None` in the place of an observer that is being notified.
    list: Vec<Option<Box<dyn Observer>>>,
    /// The smallest [`Observer::calls_from_us`]; `None` after an observer may have changed.
    calls_from_us: Option<i64>,
}

impl Observers {
    pub(in crate::execution::engine) fn new(families: &[Family]) -> Self {
        let list = families.iter().filter_map(|family| family.observer).map(|make| Some(make())).collect();
        Self { list, calls_from_us: None }
    }

    #[cfg(test)]
    pub(in crate::execution::engine) fn add(&mut self, observer: impl Observer) {
        self.list.push(Some(Box::new(observer)));
    }

    pub(in crate::execution::engine) fn iter(&self) -> impl Iterator<Item = &dyn Observer> {
        self.list.iter().flatten().map(|observer| &**observer)
    }

    pub(in crate::execution::engine) fn iter_mut(&mut self) -> impl Iterator<Item = &mut dyn Observer> {
        self.calls_from_us = None;
        self.list.iter_mut().flatten().map(|observer| &mut **observer)
    }

    /// Whether any observer gets a call that took `elapsed_us`. Costs one comparison while no observer changes.
    #[inline]
    pub(in crate::execution::engine) fn want_call(&mut self, elapsed_us: i64, config: &Config) -> bool {
        let smallest = || self.list.iter().flatten().map(|observer| observer.calls_from_us(config)).min();
        elapsed_us >= *self.calls_from_us.get_or_insert_with(|| smallest().unwrap_or(i64::MAX))
    }

    /// Whether any observer needs entries even if the journal keeps none.
    #[inline]
    pub(in crate::execution::engine) fn want_entries(&self) -> bool {
        self.iter().any(Observer::wants_entries)
    }

    /// Calls `event` for each observer. If an observer causes another event meanwhile, only the others get that.
    pub(in crate::execution::engine) fn notify(
        engine: &mut Engine,
        mut event: impl FnMut(&mut dyn Observer, &mut Engine),
    ) {
        for at in 0..engine.local.observers.list.len() {
            let Some(mut observer) = engine.local.observers.list[at].take() else { continue };
            event(&mut *observer, engine);
            engine.local.observers.list[at] = Some(observer);
        }
        engine.local.observers.calls_from_us = None;
    }
}

impl Local {
    /// The state of a family of server commands.
    ///
    /// # Panics
    /// If no family has an observer of type `T`.
    pub(crate) fn observer<T: Observer>(&mut self) -> &mut T {
        let found = self.observers.iter_mut().find_map(|observer| (observer as &mut dyn Any).downcast_mut());
        found.expect("each family's observer is made with the engine")
    }
}
