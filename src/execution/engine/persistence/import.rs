//! Loads the dump or the append-only file that [`StoredData`] has chosen, and begins a journal with its data. It does
//! not change these files, and the journal counts only once it has all their data. So after an error or a crash, the
//! next start does the same again.

use super::image::image_path;
use super::opening::{open_wal, setting};
use super::stored_data::{DataSource, StoredData};
use super::tokens::take_stop_mark;
use crate::database::exchange::{ImportError, Loaded};
use crate::database::keyspace::Recorder;
use crate::execution::engine::Engine;
use crate::execution::engine::scripts::functions::Libraries;
use crate::storage::journal::Memory;

impl Engine {
    /// Gives a server that has replayed its journal the newest data in its directories, and returns their source. No
    /// client may be connected yet.
    ///
    /// # Errors
    /// The server must not start. The text is complete.
    pub(crate) fn open_stored_data(&mut self) -> Result<DataSource, String> {
        let config = &self.local.config;
        let has_entries =
            self.journal.last().index > 0 || self.journal.status().is_some_and(|it| it.snapshot_bytes > 0);
        let stored = if has_entries { StoredData::with_journal(config, true) } else { StoredData::find(config) };
        let source = stored.choose()?;
        stored.log_ignored_files(source);
        // With a journal, such a dump counts as a backup.
        let was_stopped = take_stop_mark(config) && !config.appendonly;

        // Before the import, because a journal with data must know the files that they came from.
        let lineage = stored.lineage_after(source);
        if self.journal.status().is_some() && !stored.has_stored(&lineage) {
            lineage.store(config);
        }
        self.local.persistence.lineage = Some(lineage);
        if matches!(source, DataSource::Nothing | DataSource::Journal) {
            return Ok(source);
        }

        self.local.persistence.dump_keeps_tokens = was_stopped;
        self.load_source(&stored, source)?;
        if stored.is_restore(source, self.dataset.state.key_count()) {
            // The snapshot that follows stores the result.
            self.dataset.state.raise_token_counters(&mut Recorder::applying(), self.dataset.now);
            tracing::info!("These data are from a backup, so the tokens of RFencedLock continue from the present time");
        }
        if source == DataSource::DumpAfterJournal && self.local.config.appendonly {
            let (guard, epoch) = (&self.local.persistence.directory_guard, self.journal.last().epoch + 1);
            let journal = open_wal(&self.local.config, guard, epoch, false)?;
            self.replace_journal(Box::new(journal));
        }
        self.journal_state().map(|()| source)
    }

    /// Imports the backup from which a new cluster starts, like [`Engine::open_stored_data`].
    pub(crate) fn import_backup(&mut self) -> Result<(), String> {
        self.open_stored_data()?;
        let (keys, stored) = (self.dataset.state.key_count(), &self.dataset.state.cluster_settings);
        let (users, settings) = (stored.users.len() + stored.overrides.len(), stored.values.len());
        tracing::info!("Loaded a backup for a new cluster: {keys} keys, {users} users, {settings} settings");
        Ok(())
    }

    /// Loads `source` into State, unless it is the journal. Writes no file. Closes a journal that is outdated.
    ///
    /// # Errors
    /// The file that cannot be loaded, and how to start without it. The text is complete.
    pub(crate) fn load_source(&mut self, stored: &StoredData, source: DataSource) -> Result<(), String> {
        if matches!(source, DataSource::Nothing | DataSource::Journal) {
            return Ok(());
        }
        if source == DataSource::DumpAfterJournal {
            tracing::info!("The dump was saved after the journal had been turned off, so it has the newest data");
            drop(self.replace_journal(Box::new(Memory::of_epoch(self.journal.last().epoch + 1))));
            self.load()?;
        }

        // Only the snapshot logs a new offset, because a failed import must leave the journal empty.
        self.dataset.read_clock();
        if let Some(offset_ms) = self.dataset.stepped_wall_offset_ms() {
            self.dataset.state.set_wall_offset(offset_ms);
        }
        let dump = image_path(&self.local.config);
        let is_newest = match source {
            DataSource::Aof => self.load_aof().map(|()| true),
            DataSource::AofIfEqualToDump => self.load_aof().and_then(|()| self.begin_import().equals_rdb(&dump)),
            _ => self.load_image().map(|()| true),
        };
        let why = match is_newest {
            Ok(true) => return Ok(()),
            Ok(false) => stored.describe_difference(),
            Err(error) => error.to_string(),
        };
        Err(format!("Cannot load the data: {why}. {}", stored.advice(source)))
    }

    fn load_aof(&mut self) -> Result<(), ImportError> {
        let (dir, name) = (self.local.config.journal_dir(), setting(&self.local.config, b"appendfilename"));
        let may_be_torn = setting(&self.local.config, b"aof-load-truncated") == "yes";
        let loaded = self.begin_import().aof(&dir, &name, may_be_torn)?;
        self.drop_settings_if_single();
        Libraries::of(self).reload();

        if let Some(Loaded { files, commands, torn }) = loaded {
            let torn = if torn { "; skipped an incomplete command at the end" } else { "" };
            let keys = self.dataset.state.key_count();
            tracing::info!("Imported {keys} keys from an append-only file: {files} files, {commands} commands{torn}");
        }
        Ok(())
    }

    /// Writes State into the journal as a snapshot, or as one entry if the journal supports no snapshots.
    fn journal_state(&mut self) -> Result<(), String> {
        let Some(mut journal_snapshot) = self.journal.begin_snapshot() else {
            self.log_state();
            self.finish_command();
            return Ok(());
        };
        tracing::info!("Writing {} imported keys into the journal", self.dataset.state.key_count());
        let mut outcome = Ok(());
        self.storage().begin_packer().add_all(&self.dataset.state, |entry| {
            if outcome.is_ok() {
                outcome = journal_snapshot.push(&entry);
            }
        });
        outcome
            .and_then(|()| journal_snapshot.finish())
            .map_err(|error| format!("Cannot write the imported data into the journal: {error}"))
    }
}
