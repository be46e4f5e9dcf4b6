//! Gives the engines to clients that have a network of their own: those of `testing/simulation/agents/`.

use super::World;
use crate::storage::journal::NodeId;
use crate::testing::transcript::Stage;

impl World {
    /// Calls `work` with the server of a node, even a paused one. `None` if it does not run.
    pub(in crate::testing::simulation) fn on_node<T>(
        &mut self,
        id: NodeId,
        work: impl FnOnce(&mut Stage) -> T,
    ) -> Option<T> {
        self.advance_clock(id);
        let server = self.node(id).server.as_mut()?;
        let result = work(&mut server.stage);
        server.flush();
        if !self.is_frozen(id) {
            self.start_task(id);
        }
        Some(result)
    }

    pub(in crate::testing::simulation) fn is_frozen(&self, id: NodeId) -> bool {
        self.nodes[&id].paused_until_us > self.now_us
    }
}
