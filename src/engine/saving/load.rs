//! Loads `dump.rdb` at the start and for DEBUG RELOAD; imports and exports the append-only file of redis-server.

use super::image::image_path;
use crate::command::{CommandError, args, snapshot};
use crate::engine::Engine;
use crate::engine::durability::setting;
use crate::exchange::{ImportError, KeyCount, Loaded, export_aof, load_aof, load_rdb};
use crate::keyspace::{ClusterSettings, LibraryChange};
use crate::replica::Replica;
use crate::request::Argv;
use std::io;
use std::path::Path;

impl Engine {
    /// Loads `dump.rdb` if it exists. Must be called at the start of the server only.
    ///
    /// # Errors
    /// The path, the position and the reason. The server must not start without these data.
    pub fn load_image(&mut self) -> Result<(), ImportError> {
        let start_us = self.replica.clock.now_us();
        self.replica.read_clock();
        self.apply_wall_clock_step();
        match self.load_into_state(true) {
            Err(ImportError::Io { error, .. }) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
            Ok(()) => {
                let (saves, took_us) = (&self.local.saves, self.replica.clock.now_us() - start_us);
                tracing::info!("Done loading RDB, keys loaded: {}, keys expired: {}.", saves.loaded, saves.expired);
                tracing::info!("DB loaded from disk: {:.3} seconds", took_us as f64 / 1e6);
                Ok(())
            }
        }
    }

    /// Must be called after the server has started with [`Engine::load_image`]. If there is an image and `save` was not
    /// given, uses the save points of Redis. Otherwise each restart would return to the data in that image.
    pub(in crate::engine) fn keep_image_current(&mut self) {
        let (path, before) = (image_path(&self.local.config), self.local.config.clone());
        if !path.exists() {
            return;
        }
        let Some(points) = self.local.config.imply_save_points() else { return };
        let path = path.display();
        if let Err(error) = self.lock_directories() {
            self.local.config = before;
            return tracing::warn!("This server has loaded {path}, but will not save its changes there: {error}");
        }
        self.apply_config();
        tracing::warn!(
            "This server has loaded {path}, so it uses the save points of Redis: `save {points}`. `save \"\"` turns \
             them off. Only `appendonly yes` keeps all changes after a crash"
        );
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
            self.save_image().map_err(|_| CommandError::Text("ERR"))?;
        }
        self.finish_snapshot_scan();
        let target = if flushes {
            let mut empty = self.replica.empty_state();
            empty.set_wall_offset(self.replica.state.wall_offset_ms());
            empty
        } else {
            self.replica.copy_state().map_err(|error| CommandError::Owned(format!("ERR {error}")))?
        };
        let before = std::mem::replace(&mut self.replica.state, target);
        if let Err(error) = self.load_into_state(merges) {
            tracing::warn!("{error}");
            self.replica.state = before;
            return Err(CommandError::Text("ERR Error trying to load the RDB dump"));
        }
        self.replica.state.keep_unsaved_data(before);
        tracing::warn!("DB reloaded by DEBUG RELOAD");
        if flushes {
            self.invalidate_all();
        }
        self.log_state();
        // The new State has a new timer wheel.
        self.local.request_timer(self.replica.now);
        Ok(())
    }

    /// Imports the append-only file of redis-server in `dir`/`appenddirname`, if it exists, and writes the data into
    /// the journal. Must be called at the start of the server only, with an empty journal. Does not change the files of
    /// redis-server.
    ///
    /// # Errors
    /// The file that cannot be loaded, or the error of the journal. The server must not start without these data.
    pub fn import_aof(&mut self) -> Result<Option<Loaded>, String> {
        self.replica.read_clock();
        // Only the snapshot logs a new offset: after a failed import the journal must be empty, so that the next start
        // tries again.
        let logged_offset_ms = self.replica.state.wall_offset_ms();
        self.replica.state.set_wall_offset(self.stepped_wall_offset_ms().unwrap_or(logged_offset_ms));
        let dir = self.local.config.log_dir();
        let may_be_torn = setting(&self.local.config, b"aof-load-truncated") == "yes";
        let name = setting(&self.local.config, b"appendfilename");
        let loaded =
            load_aof(&mut self.replica.state, &dir, &name, may_be_torn, self.replica.now, &self.replica.limits)
                .map_err(|error| error.to_string())?;
        if let Some(Loaded { files, commands, torn }) = loaded {
            self.drop_settings_if_single();
            self.reload_functions();
            self.journal_state().map_err(|error| format!("Cannot write the imported data into the log: {error}"))?;
            let torn = if torn { "; skipped an incomplete command at the end" } else { "" };
            tracing::info!("Imported the append-only file of a redis-server: {files} files, {commands} commands{torn}");
        } else {
            self.replica.state.set_wall_offset(logged_offset_ms);
        }
        Ok(loaded)
    }

    /// Like [`Engine::import_aof`], but imports `dump.rdb` if there is no append-only file.
    pub(crate) fn import_backup(&mut self) -> Result<(), String> {
        if self.import_aof()?.is_none() {
            // As there, only the snapshot logs the offset.
            if let Some(offset_ms) = self.stepped_wall_offset_ms() {
                self.replica.state.set_wall_offset(offset_ms);
            }
            self.load_into_state(true).map_err(|error| error.to_string())?;
            self.journal_state().map_err(|error| format!("Cannot write the imported data into the log: {error}"))?;
        }
        let (keys, stored) = (self.replica.state.key_count(), &self.replica.state.cluster_settings);
        let (users, settings) = (stored.users.len(), stored.values.len());
        tracing::info!("Loaded a backup for a new cluster: {keys} keys, {users} users, {settings} settings");
        Ok(())
    }

    /// A single server uses only its files. If it kept the users of a backup, they would return unexpectedly when it
    /// founds a cluster.
    fn drop_settings_if_single(&mut self) {
        let stored = &mut self.replica.state.cluster_settings;
        if !self.local.config.is_clustered() && std::mem::take(stored) != ClusterSettings::default() {
            tracing::warn!("The backup has users or settings of a cluster. Only a node with `cluster-nodes` uses them");
        }
    }

    /// Writes State into the journal as a snapshot, or as one entry if the journal supports no snapshots.
    fn journal_state(&mut self) -> io::Result<()> {
        let Some(mut journal_snapshot) = self.journal.begin_snapshot() else {
            self.log_state();
            self.finish_command();
            return Ok(());
        };
        let mut outcome = Ok(());
        snapshot(&self.replica.state, self.replica.now, |entry| {
            if outcome.is_ok() {
                outcome = journal_snapshot.push(&entry);
            }
        });
        outcome?;
        journal_snapshot.finish()
    }

    /// Writes all data into the directory `dir` as an append-only file of redis-server. Returns the number of keys.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn export_aof(&mut self, dir: &Path) -> io::Result<usize> {
        self.apply_wall_clock_step();
        export_aof(&self.replica.state, dir, &setting(&self.local.config, b"appendfilename"))?;
        Ok(self.replica.state.key_count())
    }

    /// Adds the keys of `dump.rdb` to State. `replaces` allows that a key already exists.
    fn load_into_state(&mut self, replaces: bool) -> Result<(), ImportError> {
        let file = image_path(&self.local.config);
        let Replica { state, clock, limits, now, .. } = &mut self.replica;
        let KeyCount { loaded, expired } = load_rdb(state, &file, replaces, *now, clock.anchor(), limits)?;
        self.local.saves.loaded = loaded;
        self.local.saves.expired = expired;
        self.drop_settings_if_single();
        self.reload_functions();
        Ok(())
    }

    /// Logs the complete State as one entry, because it has changed without entries.
    fn log_state(&mut self) {
        if !self.replica.recorder.is_recording() {
            return;
        }
        let flush = LibraryChange::Flush.to_effect().iter().map(|word| word.to_vec()).collect();
        let mut effects = vec![(0, vec![b"FLUSHALL".to_vec()]), (0, flush)];
        snapshot(&self.replica.state, self.replica.now, |entry| {
            effects.extend(entry.effects.iter().map(|effect| (effect.db, effect.argv)));
        });
        for (db, argv) in effects {
            self.replica.recorder.log(db, &argv.iter().map(Vec::as_slice).collect::<Vec<_>>());
        }
        self.replica.recorder.write_all();
    }
}
