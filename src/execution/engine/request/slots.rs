//! The slots of Redis Cluster. One shard has all of them, so the engine refuses no request because of its slots.

use crate::database::command::slot::key_slot;
use crate::database::command::spec::key_positions;
use crate::execution::engine::Engine;
use crate::execution::engine::commands::RegisteredCommand;
use crate::execution::engine::commands::transaction::for_each_request;
use crate::execution::session::Client;
use crate::protocol::request::Argv;

impl Engine {
    /// Counts the request if a Redis Cluster would refuse it: its keys have several slots, or are not in database 0. A
    /// transaction counts as one request.
    #[inline(never)]
    pub(super) fn count_cross_slot(&mut self, client: &Client, row: &RegisteredCommand, argv: Argv<'_>) {
        let (mut first_slot, mut crosses, mut positions) = (None, false, Vec::new());
        for_each_request(self.local.commands, self.dataset.state.databases(), client, row, argv, |db, row, argv| {
            positions.clear();
            key_positions(row.spec, argv, &mut positions);
            // The common request has one key, and needs no checksum.
            if db == 0 && positions.len() == 1 && client.transaction.is_none() {
                return;
            }
            for slot in positions.iter().map(|at| key_slot(argv[*at])) {
                crosses |= db != 0 || *first_slot.get_or_insert(slot) != slot;
            }
        });
        self.local.stats.cross_slot_requests += u64::from(crosses);
    }
}
