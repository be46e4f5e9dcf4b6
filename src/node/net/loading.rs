//! Loads the data on a thread that then ends, and gives its memory to the I/O thread.
//!
//! The allocator lets no other thread reuse the pages of a thread that still runs. If an idle thread kept those of the
//! loaded data, the server would need its memory a second time when new values replace the loaded ones.

use super::SharedServer;
use super::threads::STACK_BYTES;
use crate::base::allocator::adopt_abandoned_pages;
use crate::execution::engine::Engine;
use std::sync::Arc;
use std::thread;

impl SharedServer {
    /// Calls `load` with the engine, and waits for it. No command may have run yet.
    ///
    /// # Errors
    /// That of `load`, or no thread can be started.
    pub(crate) fn load_data(&self, load: impl FnOnce(&mut Engine) -> Result<(), String> + Send) -> Result<(), String> {
        let mut outcome = Ok(());
        let has_run = self.with_engine(|engine| {
            outcome = thread::scope(|scope| {
                let builder = thread::Builder::new().name("loading".to_owned()).stack_size(STACK_BYTES);
                let loader = builder.spawn_scoped(scope, || load(engine));
                let loader = loader.map_err(|error| format!("Cannot start a thread to load the data: {error}"))?;
                // Unlike the end of the scope, this also waits until the thread has given up its pages.
                loader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            });
        });
        assert!(has_run, "no slow script can hold the engine yet");

        self.on_loaded.notify_one();
        outcome
    }

    /// The task of the first I/O thread that takes over the pages of loaded data. Several I/O threads take them over as
    /// they need memory instead, because none of them could reuse the pages of another.
    pub(crate) async fn adopt_loaded_pages(self: Arc<Self>) {
        while self.event_loops.len() == 1 {
            self.on_loaded.notified().await;
            self.with_engine(|_| adopt_abandoned_pages());
        }
    }
}
