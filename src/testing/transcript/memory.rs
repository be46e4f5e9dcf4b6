//! Servers whose memory is full. Tests share one allocator, so the used memory is computed from the data.

use super::{Stage, config_of, split};
use crate::storage::journal::Memory;

impl Stage {
    /// A server with these options and a journal, whose used memory is the size of its data.
    pub(crate) fn with_simulated_memory(options: &[&str]) -> Self {
        let mut stage = Self::with_journal(config_of(options), Box::new(Memory::keeping()));
        stage.engine.simulate_memory(0);
        stage
    }

    /// Makes the server exceed `maxmemory` by `excess_bytes`, as if other data had filled it.
    pub(crate) fn exceed_maxmemory(&mut self, excess_bytes: u64) {
        self.engine.simulate_memory(0);
        let data_bytes = self.engine.used_memory();
        self.engine.simulate_memory(self.engine.config().maxmemory_bytes + excess_bytes - data_bytes);
    }

    /// Writes twice as many cache entries as fit into `maxmemory`, so that all keys that can be evicted are.
    pub(crate) fn turn_cache_over(&mut self) {
        let value = "x".repeat(5000);
        for nth in 0..2 * self.engine.config().maxmemory_bytes / 5000 {
            self.advance(100);
            assert_eq!(self.ask(&format!("SET turnover:{nth} {value} EX 100000")), "+OK");
        }
    }

    /// The reply to a request of the client `A`.
    pub(crate) fn ask(&mut self, request: &str) -> String {
        self.send("A", split(request));
        self.next_reply("A").expect("a reply")
    }
}
