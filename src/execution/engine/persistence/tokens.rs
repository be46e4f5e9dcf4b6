//! Fencing tokens across a start: they jump ahead after a loss of changes, and stay as they are after a clean stop.
//!
//! A dump has the tokens of the locks that were held. But if a server has run on after the save, later owners have had
//! larger ones, and LOCK must not return the old numbers again. So a server without a journal leaves a *stop mark*
//! beside its last dump, and the next start removes it before it serves. Only a dump with that mark keeps its tokens.

use super::image::image_path;
use crate::config::Config;
use crate::database::exchange::FileHead;
use crate::database::keyspace::Caller;
use crate::execution::engine::Engine;
use std::fs::{self, File};
use std::io::{self, Write};

/// The file in `dir` that has the fingerprint of the dump.
const STOP_MARK: &str = "holdfast.stopped";

fn stop_mark_text(config: &Config) -> io::Result<String> {
    Ok(format!("{:x}\n", FileHead::read(&image_path(config))?.fingerprint))
}

/// Removes the stop mark for good. Returns whether it belonged to the present dump.
pub(super) fn take_stop_mark(config: &Config) -> bool {
    let path = config.dir.join(STOP_MARK);
    let take = || -> io::Result<bool> {
        let text = fs::read_to_string(&path)?;
        fs::remove_file(&path)?;
        File::open(&config.dir)?.sync_all()?;
        Ok(text == stop_mark_text(config)?)
    };
    take().unwrap_or(false)
}

impl Engine {
    /// The dump has all data, and no command will run any more.
    pub(in crate::execution::engine) fn leave_stop_mark(&self) {
        if self.journal.records() || self.dataset.state.all_with_origin_and_token().all(|(.., token)| token.is_none()) {
            return;
        }
        let (config, path) = (&self.local.config, self.local.config.dir.join(STOP_MARK));
        // No sync, because the loss of the mark is safe.
        if let Err(error) = stop_mark_text(config).and_then(|text| File::create(&path)?.write_all(text.as_bytes())) {
            tracing::warn!("Cannot write {}: {error}. The held locks will get new tokens", path.display());
        }
    }

    /// A number above all tokens so far, even those that only the lost nodes of a cluster know.
    pub(crate) fn token_floor(&self) -> u64 {
        u64::try_from(self.dataset.clock.wall_us()).unwrap_or(0).max(self.dataset.state.last_token() + 1)
    }

    /// This node has continued without its cluster, when [`Engine::token_floor`] was `floor`.
    pub(crate) fn set_token_floor(&mut self, floor: u64) {
        self.local.persistence.token_floor = floor;
    }

    /// On a new leader. The entry that raises the counters also passes the floor, so they rise exactly once, whenever
    /// the node crashes.
    pub(in crate::execution::engine) fn raise_tokens_after_reset(&mut self) {
        let floor = self.local.persistence.token_floor;
        if self.dataset.state.last_token() < floor {
            self.dataset.state.raise_last_token(floor);
            self.raise_tokens_after_loss();
        }
    }

    /// Lets all tokens continue from the present time, in an entry of its own. The server must know its wall clock.
    pub(super) fn raise_tokens_after_loss(&mut self) {
        self.change_data(Caller::SERVER, |engine| {
            let dataset = &mut engine.dataset;
            dataset.state.raise_token_counters(&mut dataset.recorder, dataset.now);
        });
        self.finish_command();
        tracing::info!("Changes may be lost, so the tokens of RFencedLock continue from the present time");
    }
}
