//! Loads the data at the start of the server, and for DEBUG RELOAD.

use super::image::image_path;
use super::opening::setting;
use super::stored_data::DataSource;
use crate::database::command::{CommandError, args, snapshot};
use crate::database::dataset::Dataset;
use crate::database::effect::Effect;
use crate::database::exchange::{Import, ImportError, KeyCount, Unsupported, export_aof};
use crate::database::keyspace::{ClusterSettings, LibraryChange};
use crate::execution::engine::Engine;
use crate::execution::engine::scripts::functions::Libraries;
use crate::protocol::request::Argv;
use std::io;
use std::path::Path;

/// The most expired keys that the server deletes at its start. The timer deletes the others, because leases run while
/// clients cannot connect.
const EXPIRIES_AT_START_MAX: usize = 10_000;

impl Engine {
    /// Completes the start, after [`Engine::new`] has replayed the journal. Imports other files if they are
    /// newer, extends leases, and deletes expired keys.
    /// `replay_us` is the duration of the replay.
    ///
    /// # Errors
    /// The file that cannot be loaded, and the reason. The server must not start without these data.
    pub(crate) fn finish_startup(&mut self, replay_us: i64) -> Result<(), String> {
        if self.local.config.is_clustered() {
            // The leader decides about the data, and it has no other source than the journal.
            let dump = image_path(&self.local.config);
            if self.journal.status().is_some() && dump.exists() {
                tracing::info!("{} is not loaded. To restore it, empty the `dir` of all nodes first", dump.display());
            }
            return Ok(());
        }
        let source = self.open_stored_data()?;
        let has_journal = source == DataSource::Journal;
        let is_seamless = !has_journal || self.follows_short_stop();
        if has_journal {
            tracing::info!("DB loaded from append only file: {:.3} seconds", replay_us as f64 / 1e6);
            self.count_loaded_data();
        }

        // The locks get their leases before any other entry has the later time.
        let outage = self.measure_outage().filter(|_| has_journal).and_then(|outage| self.pass_outage(outage));
        self.dataset.read_clock();
        self.await_lock_owners();
        let replayed = self.journal.last();
        outage.into_iter().for_each(|outage| self.extend_locks(outage));

        // Otherwise the first renewals would wait until the disk has the extensions.
        if self.journal.last() > replayed {
            self.journal.wait_until_durable();
        }

        // No holder could connect meanwhile. From here on, a restart can trust the anchor.
        self.rewind_clock(self.dataset.now);
        self.journal.keep_anchor(self.dataset.clock.anchor());
        self.apply_wall_clock_step();
        self.begin_serving(is_seamless);
        if source != DataSource::Nothing {
            self.local.sleepers.took_over(self.dataset.now);
        }
        if self.local.config.repair {
            self.raise_tokens_after_loss();
        }
        for _ in 0..EXPIRIES_AT_START_MAX {
            if self.defers_expiry() || !self.expire_one() {
                break;
            }
            self.finish_command();
        }
        self.local.timer.request(self.dataset.now);
        Ok(())
    }

    /// DEBUG LOADAOF: rebuilds State from the journal, as a restart does. Sends no notifications about changed keys. In
    /// a cluster, or if the journal lacks changes, copies State instead.
    ///
    /// # Errors
    /// The reason why the journal cannot be read. The server then ends, as in Redis, because State is incomplete.
    pub(crate) fn reload_journal(&mut self) -> Result<(), String> {
        // The journal lacks the changes of the running transaction.
        let is_incomplete =
            self.local.persistence.is_starting_journal() || !self.dataset.recorder.entry.effects.is_empty();
        // A leader could lose its leadership while it reads the journal, and would not notice that.
        let reads_journal = self.journal.status().is_some() && self.dataset.term() == 0;
        if !reads_journal || is_incomplete || !self.journal.wait_until_durable() {
            let mut copy = self.dataset.copy_state()?;
            copy.attach_sessions(self.dataset.state.detach_sessions());
            self.storage().replace_state(copy);
            Libraries::of(self).reload();
        } else if !self.journal.is_lost() {
            // After a loss the end of the batch rebuilds State, when it has closed all connections.
            self.storage().finish_snapshot_scan();
            self.rebuild().inspect_err(|error| self.end_without_data(error))?;
        }
        self.local.timer.request(self.dataset.now);
        Ok(())
    }

    /// Loads `dump.rdb` if it exists. No client may be connected yet.
    ///
    /// # Errors
    /// The path, the position and the reason. The server must not start without these data.
    pub(crate) fn load_image(&mut self) -> Result<(), ImportError> {
        let start_us = self.dataset.clock.now_us();
        self.dataset.read_clock();
        self.apply_wall_clock_step();
        match self.load_into_state(true) {
            Err(ImportError::Io { error, .. }) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
            Ok(()) => {
                let (saves, took_us) = (&self.local.persistence.saves, self.dataset.clock.now_us() - start_us);
                tracing::info!("Done loading RDB, keys loaded: {}, keys expired: {}.", saves.loaded, saves.expired);
                tracing::info!("DB loaded from disk: {:.3} seconds", took_us as f64 / 1e6);
                Ok(())
            }
        }
    }

    /// DEBUG RELOAD: saves all data and loads them again, as a restart does. Sends no notifications about changed keys.
    ///
    /// # Errors
    /// If an option is unknown, or if the file cannot be written or read. State is unchanged then.
    pub(crate) fn reload_image(&mut self, options: Argv<'_>) -> Result<(), CommandError> {
        let (mut saves, mut flushes, mut merges) = (true, true, false);
        for option in options {
            match option {
                word if args::is(word, "NOSAVE") => saves = false,
                word if args::is(word, "NOFLUSH") => flushes = false,
                word if args::is(word, "MERGE") => merges = true,
                _ => {
                    return Err(CommandError::Text(
                        "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.",
                    ));
                }
            }
        }
        if saves {
            self.storage().save_image().map_err(|_| CommandError::Text("ERR"))?;
        }
        let target = if flushes {
            let mut empty = self.dataset.empty_state();
            empty.set_wall_offset(self.dataset.state.wall_offset_ms());
            empty
        } else {
            self.dataset.copy_state().map_err(|error| CommandError::Owned(format!("ERR {error}")))?
        };
        let before = self.storage().replace_state(target);
        if let Err(error) = self.load_into_state(merges) {
            tracing::warn!("{error}");
            self.dataset.state = before;
            return Err(CommandError::Text("ERR Error trying to load the RDB dump"));
        }
        self.dataset.state.keep_unsaved_data(before);
        self.dataset.update_watchdog();
        self.dataset.find_locks();
        tracing::warn!("DB reloaded by DEBUG RELOAD");
        if flushes {
            self.local.clients.invalidate_all();
        }
        self.log_state();
        // The new State has a new timer wheel.
        self.local.timer.request(self.dataset.now);
        Ok(())
    }

    /// A single server uses only its files. If it kept the users of a backup, they would return unexpectedly when it
    /// bootstraps a cluster.
    pub(super) fn drop_settings_if_single(&mut self) {
        let stored = &mut self.dataset.state.cluster_settings;
        if !self.local.config.is_clustered() && std::mem::take(stored) != ClusterSettings::default() {
            tracing::warn!("The backup has users or settings of a cluster. Only a node with `cluster-nodes` uses them");
        }
    }

    /// Writes all data into the directory `dir` as an append-only file of redis-server. Returns the number of keys.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub(crate) fn export_aof(&mut self, dir: &Path) -> io::Result<usize> {
        self.apply_wall_clock_step();
        export_aof(&self.dataset.state, dir, &setting(&self.local.config, b"appendfilename"))?;
        Ok(self.dataset.state.key_count())
    }

    /// What happens to data of Redis that holdfast cannot store.
    pub(crate) fn unsupported_data(&self) -> Unsupported {
        Unsupported::new(self.local.config.import_skip_unsupported)
    }

    pub(super) fn begin_import(&mut self) -> Import<'_> {
        let unsupported = self.unsupported_data();
        let Dataset { state, limits, now, .. } = &mut self.dataset;
        Import::new(state, *now, limits, unsupported)
    }

    /// Adds the keys of `dump.rdb` to State. `replaces` allows that a key already exists.
    fn load_into_state(&mut self, replaces: bool) -> Result<(), ImportError> {
        let file = image_path(&self.local.config);
        let clock = self.dataset.clock.anchor();
        let keeps_tokens = std::mem::take(&mut self.local.persistence.dump_keeps_tokens);
        let KeyCount { loaded, expired } =
            self.begin_import().keeping_tokens(keeps_tokens).rdb(&file, replaces, clock)?;
        self.local.persistence.saves.loaded = loaded;
        self.local.persistence.saves.expired = expired;
        self.drop_settings_if_single();
        Libraries::of(self).reload();
        Ok(())
    }

    /// Logs the complete State as one entry, because it has changed without entries.
    pub(super) fn log_state(&mut self) {
        if !self.dataset.recorder.is_recording() {
            return;
        }
        let Dataset { state, recorder, now, .. } = &mut self.dataset;
        recorder.log(0, &[b"FLUSHALL"]);
        recorder.log_effect(0, &Effect::Library(LibraryChange::Flush));
        snapshot(state, *now, |entry| entry.effects.borrowed().for_each(|(db, words)| recorder.log(db, &words)));
        self.dataset.recorder.write_all();
    }
}
