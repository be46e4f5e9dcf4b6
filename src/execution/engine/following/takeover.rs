//! Begins and ends the following: what REPLICAOF does.

use crate::database::command::{CommandError, CommandResult};
use crate::database::exchange::SourceBatch;
use crate::database::keyspace::{Source, SourceProgress};
use crate::execution::engine::Engine;
use crate::execution::engine::commands::RegisteredCommand;
use crate::execution::engine::commands::transaction::queued_requests;
use crate::execution::session::Client;
use crate::storage::journal::WriteClass;

const HAS_DATA: CommandError =
    CommandError::Text("ERR This server has keys or functions of its own. Only an empty server can follow another one");
const UNBLOCKED: &[u8] =
    b"UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";

impl Engine {
    /// Refuses an EXEC whose transaction has REPLICAOF, unless this server follows a source.
    ///
    /// Sentinel sends REPLICAOF in a transaction that also rewrites the config file and disconnects all clients. It
    /// continues to do so after the takeover, and then no part may run. With a source, the transaction has no write
    /// that was admitted before the role changes.
    pub(in crate::execution::engine) fn check_queued_replicaof(
        &self,
        client: &Client,
        row: &RegisteredCommand,
    ) -> CommandResult {
        let mut rows = queued_requests(client, row).filter_map(|request| self.lookup(&request.argv()).ok());
        if self.dataset.state.has_source() || !rows.any(|row| matches!(row.spec.name, "replicaof" | "slaveof")) {
            return Ok(());
        }
        tracing::warn!(
            limited = true,
            "Refused a transaction with REPLICAOF from {}. If that is a Sentinel of a former source, stop it",
            client.session.info.lock().addr
        );
        Err(CommandError::Text("ERR REPLICAOF is allowed inside a transaction only while this server follows a source"))
    }

    /// Follows the server at this address. If there is a source already, the new one continues its stream if it can,
    /// as after a failover of Redis. Returns false if this server follows that address already.
    ///
    /// # Errors
    /// This server has data of its own, or the disk is full.
    pub(crate) fn follow_source(&mut self, host: String, port: u16) -> Result<bool, CommandError> {
        let state = &self.dataset.state;
        let progress = match &state.source {
            None if state.key_count() > 0 || !state.libraries().is_empty() => return Err(HAS_DATA),
            None | Some(Source { progress: SourceProgress::Stopped { .. }, .. }) => SourceProgress::Loading,
            Some(source) if source.host == host && source.port == port => return Ok(false),
            Some(source) => source.progress.clone(),
        };
        self.check_journal(WriteClass::Release)?;
        let source = Source { host, port, progress };
        tracing::info!("This server follows the source {source}, and refuses writes until REPLICAOF NO ONE");
        if !self.journal.records() {
            tracing::warn!(
                "Without `appendonly yes`, WAITAOF on the source does not count this server, so locks of Redisson can \
                 fail there. And after a restart, this server forgets the source and accepts writes"
            );
        }
        self.change_source(Some(source));
        // Most of them would write when a key of the source arrives.
        for session in self.open_sessions() {
            self.end_wait_with(session.id, |_, out| out.error(UNBLOCKED));
        }
        Ok(true)
    }

    /// Stops following, and accepts writes. With `force` it does so even if the data are known to be incomplete, but it
    /// deletes those of an unfinished full sync. Does nothing without a source.
    ///
    /// # Errors
    /// The data are incomplete, or the disk is full.
    pub(crate) fn take_over(&mut self, force: bool) -> CommandResult {
        let Some(source) = self.dataset.state.source.clone() else { return Ok(()) };
        if !force {
            self.check_complete(&source)?;
        }
        self.check_journal(WriteClass::Release)?;
        match &source.progress {
            SourceProgress::Loading => {
                self.apply_source_changes(&SourceBatch::reset().changes).expect("a flush cannot fail");
                tracing::warn!("The full sync from {source} is cancelled. This server is empty, and accepts writes");
            }
            SourceProgress::At(position) => {
                tracing::info!("This server takes over from {source} at offset {}", position.offset);
            }
            SourceProgress::Outdated | SourceProgress::Stopped { .. } => {
                tracing::warn!("This server takes over from {source} with incomplete data")
            }
        }
        self.change_source(None);
        self.local.sleepers.took_over(self.dataset.now);
        // From now on keys expire here.
        self.local.timer.request(self.dataset.now);
        Ok(())
    }

    fn check_complete(&self, source: &Source) -> CommandResult {
        let status = self.local.following.status();
        let why = match (&source.progress, &status.error) {
            (SourceProgress::Loading, _) => {
                return Err(CommandError::Text(
                    "ERR The full sync is not complete. Wait for it, or cancel it with REPLICAOF NO ONE FORCE, which \
                     leaves this server empty",
                ));
            }
            (SourceProgress::Outdated, _) => "it needs a new full sync",
            (SourceProgress::Stopped { why }, _) => why.as_str(),
            // A batch waits for space.
            (SourceProgress::At(_), Some(why)) if status.last_batch.is_some() => why.as_str(),
            (SourceProgress::At(_), _) => return Ok(()),
        };
        Err(CommandError::Owned(format!(
            "ERR This server lacks changes of the source: {why}. REPLICAOF NO ONE FORCE takes over without them"
        )))
    }

    fn change_source(&mut self, source: Option<Source>) {
        self.set_source(source);
        // Until this entry is committed, any reply could differ on the next leader.
        self.dataset.recorder.write_all();
        self.source_changed();
    }
}
