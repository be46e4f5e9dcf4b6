//! [`SingleServer`]: one server with a journal, which a test can crash, stop, reboot and stall.

use super::transcript::{BEGINNING, Scratch, Stage, config_of};
use crate::base::mistake::{Mistake, make};
use crate::base::time::{Clock, ClockAnchor, LoggedTime, Machine};
use crate::database::command::Packer;
use crate::storage::journal::{Flaky, Journal};

/// Time passes in steps of this length.
pub(crate) const STEP_MS: i64 = 250;

pub(crate) struct SingleServer {
    pub(crate) stage: Stage,
    pub(crate) journal: Flaky,
    pub(crate) machine: Machine,
    /// Whether the journal commits nothing.
    pub(crate) is_stalled: bool,
    /// That of the last start that was complete.
    anchor: Option<ClockAnchor>,
    dir: Scratch,
    options: &'static [&'static str],
    next_tick_ms: i64,
}

impl SingleServer {
    pub(crate) fn new() -> Self {
        Self::with_options(&[])
    }

    pub(crate) fn with_options(options: &'static [&'static str]) -> Self {
        let (stage, journal, machine, dir) = (Stage::new(), Flaky::new(), Machine::manual(BEGINNING), Scratch::new());
        let mut server =
            Self { stage, journal, machine, is_stalled: false, anchor: None, dir, options, next_tick_ms: 0 };
        server.start_after(0);
        server
    }

    /// Kills the server, and starts another one. Its first entries are not committed yet.
    pub(crate) fn begin_start(&mut self) {
        let mut last = None;
        if self.journal.len() > 0 {
            self.journal.lose();
        }
        let mut note_time = |entry: crate::storage::journal::Entry| {
            last = Some(entry.at);
            Ok(())
        };
        self.journal.recover(&mut note_time).expect("a sound journal");

        let clock = Clock::resume(self.machine.clone(), LoggedTime { last, anchor: self.anchor });
        let config = config_of(&[&["--appendonly", "yes", "--dir", self.dir.text()], self.options].concat());
        self.stage = Stage::with_clock(config, Box::new(self.journal.clone()), clock);
        self.stage.engine.finish_startup(0).expect("a sound journal");
        self.stage.engine.watch_for_stalls();
        (self.is_stalled, self.next_tick_ms) = (false, 0);
    }

    /// Kills the server, unless it has stopped, and starts another one.
    pub(crate) fn start_after(&mut self, down_ms: i64) -> &mut Self {
        self.machine.advance_us(down_ms * 1000);
        self.begin_start();
        self.anchor = Some(self.stage.clock.anchor());
        self.commit().pass(0)
    }

    pub(crate) fn crash(&mut self) -> &mut Self {
        self.start_after(100)
    }

    pub(crate) fn reboot(&mut self, down_ms: i64) -> &mut Self {
        self.machine.reboot(down_ms * 1000);
        self.start_after(0)
    }

    pub(crate) fn stop(&mut self) -> &mut Self {
        self.stage.engine.stop_serving();
        self.stage.engine.close_journal().expect("a sound journal");
        self.journal.commit_all();
        self
    }

    pub(crate) fn stop_for(&mut self, down_ms: i64) -> &mut Self {
        self.stop().start_after(down_ms)
    }

    /// Replaces the entries by a snapshot. A start must follow.
    pub(crate) fn compact(&mut self) -> &mut Self {
        self.replace_entries(Packer::with_records)
    }

    /// Like [`SingleServer::compact`], with the commands that create each key, as after an import.
    pub(crate) fn compact_to_commands(&mut self) -> &mut Self {
        self.replace_entries(|packer| packer)
    }

    fn replace_entries(&mut self, choose_format: fn(Packer) -> Packer) -> &mut Self {
        let (state, mut journal) = (self.stage.engine.state(), Flaky::new());
        choose_format(Packer::begin(state, self.stage.engine.now())).add_all(state, |entry| _ = journal.append(&entry));
        journal.commit_all();
        self.journal = journal;
        self
    }

    pub(crate) fn commit(&mut self) -> &mut Self {
        if !self.is_stalled {
            self.journal.commit_all();
            self.stage.engine.follow_commit();
            self.journal.commit_all();
        }
        self
    }

    pub(crate) fn stall(&mut self, is_stalled: bool) -> &mut Self {
        self.is_stalled = is_stalled;
        self.commit()
    }

    pub(crate) fn pass(&mut self, ms: i64) -> &mut Self {
        for step_ms in (0..ms / STEP_MS).map(|_| STEP_MS).chain([ms % STEP_MS]) {
            self.stage.advance(step_ms);
            if self.stage.clock.now().0 >= self.next_tick_ms {
                self.next_tick_ms = self.stage.clock.now().0 + 1000;
                self.stage.engine.tick();
            }
            self.commit();
        }
        self
    }

    /// Runs a request whose reply nobody reads.
    pub(crate) fn send(&mut self, request: &str) -> &mut Self {
        self.stage.play(&format!("A: {request}"));
        self.commit()
    }

    pub(crate) fn ask(&mut self, request: &str) -> String {
        self.stage.play(&format!("B: {request}"));
        self.commit().stage.next_reply("B").expect("a reply")
    }
}

/// The scenario must pass, and must fail with each of the mistakes.
pub(crate) fn reveals(mistakes: &[Mistake], scenario: fn()) {
    scenario();
    for mistake in mistakes {
        make(Some(*mistake));
        let played = std::panic::catch_unwind(scenario);
        make(None);
        assert!(played.is_err(), "the scenario does not reveal {mistake:?}");
    }
}
