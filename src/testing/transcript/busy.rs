//! Runs lines of a transcript while a slow script blocks the engine. [`BusyHandler`] replies to them, as for
//! connections of the server.
//!
//! The script becomes slow by advancing the clock: `redis.call('debug', 'sleep', 9)`.

use super::connections::{Connections, request_of};
use super::{Stage, split};
use crate::execution::engine::commands::operations::DebugSwitch;
use crate::execution::engine::{BusyHandler, Environment};
use crate::storage::journal::Ticket;
use std::cell::RefCell;
use std::sync::Arc;

/// A line with its number.
pub(super) type Line<'a> = (usize, &'a str);

thread_local! {
    static SCENE: RefCell<Option<Scene>> = const { RefCell::new(None) };
}

/// The lines to run while the script runs, and their connections.
struct Scene {
    busy_handler: Arc<BusyHandler>,
    connections: Connections,
    committed: Ticket,
    /// Empty after they have run.
    lines: Vec<(usize, String)>,
}

impl Scene {
    fn play(&mut self) {
        for (number, line) in std::mem::take(&mut self.lines) {
            if let Some(name) = line.strip_suffix(".close") {
                let mut closed = self.connections.close(name).expect("an open connection");
                assert!(self.busy_handler.disconnect(&mut closed.client), "the script runs");
                continue;
            }
            let Some((name, request)) = request_of(&line) else {
                self.connections.check(number, &line, self.committed);
                continue;
            };
            let client = &mut self.connections.open(name, true).client;
            let argv = split(request);
            let argv: Vec<&[u8]> = argv.iter().map(Vec::as_slice).collect();
            let mut reply = Vec::new();
            self.busy_handler.execute(client, &argv, &mut reply).expect("the script runs");
            client.session.outbox.lock().push_raw(&reply, None);
        }
    }
}

/// Calls a function when a script counts as slow.
pub(crate) struct WhenSlow<F>(pub(crate) F);

impl<F: Fn() + Send + Sync> Environment for WhenSlow<F> {
    fn hand_over_connections(&self) {
        (self.0)();
    }
}

impl Stage {
    /// Runs `line`, a request with a slow script, and `meanwhile` during that script.
    pub(super) fn play_busy(&mut self, (number, line): Line<'_>, meanwhile: &[Line<'_>]) {
        let (name, request) = request_of(line).unwrap_or_else(|| panic!("line {number} sends nothing: {line}"));
        self.open(name);
        let mut runner = self.connections.by_name.remove(name).expect("opened");
        let connections = self.connections.take();
        let lines = meanwhile.iter().map(|(number, line)| (*number, (*line).to_owned())).collect();
        let committed = self.engine.committed_ticket();
        SCENE.set(Some(Scene { busy_handler: self.engine.busy_handler(), connections, committed, lines }));
        let play = || SCENE.with_borrow_mut(|scene| scene.iter_mut().for_each(Scene::play));
        self.engine.set_environment(Arc::new(WhenSlow(play)));
        let calls_all = self.engine.set_debug_switch(DebugSwitch::ScriptsCallAll, true);
        let argv = split(request);
        let argv: Vec<&[u8]> = argv.iter().map(Vec::as_slice).collect();
        self.engine.execute(&mut runner.client, &argv);
        self.engine.finish_batch(&mut runner.client);
        self.engine.set_debug_switch(DebugSwitch::ScriptsCallAll, calls_all);
        let scene = SCENE.take().expect("put there above");
        assert!(scene.lines.is_empty(), "line {number}: this runs no slow script: {line}");
        self.connections = scene.connections;
        self.connections.by_name.insert(name.to_owned(), runner);
        self.run_pending();
    }
}
