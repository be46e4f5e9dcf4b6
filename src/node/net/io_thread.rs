//! An I/O thread: it runs the rounds of its [event loop](super::event_loop), and its tokio tasks between them.
//!
//! Two things can block a round: a slow script, and a disk that hangs while the thread syncs a batch of the journal. A
//! spare thread then takes over the connections and the tasks. It can do so without any help from the blocked thread,
//! because rounds run outside [`Runtime::block_on`], and so leave the runtime free for the next thread that calls it.
//!
//! The thread takes its loop back as soon as it can. The allocator lets no other thread reuse the pages of the data, so
//! the server would otherwise need its memory a second time when new values replace them.

use super::SharedServer;
use super::event_loop::Shift;
use super::threads::{STACK_BYTES, build_runtime};
use crate::storage::journal::Callback;
use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use tokio::runtime::{Builder, Handle, Runtime};

thread_local! {
    /// Has a spare thread take over the event loop that this thread serves.
    static HAND_OVER: RefCell<Option<Callback>> = const { RefCell::new(None) };
}

struct IoThread {
    shared: Arc<SharedServer>,
    number: usize,
    runtime: Runtime,
}

/// Starts the I/O thread with this number. It runs until the process ends.
pub(crate) fn start(shared: &Arc<SharedServer>, number: usize) -> io::Result<Handle> {
    let name = format!("io-{number}");
    // Only one script and one sync can block at a time. The other spare threads are for lookups of host names.
    let runtime = build_runtime(Builder::new_current_thread().thread_name(&name).max_blocking_threads(8))?;
    let handle = runtime.handle().clone();

    let io_thread = Arc::new(IoThread { shared: Arc::clone(shared), number, runtime });
    std::thread::Builder::new().name(name).stack_size(STACK_BYTES).spawn(move || {
        loop {
            io_thread.serve(io_thread.shared.event_loop(number).begin_shift());
        }
    })?;
    Ok(handle)
}

/// Has a spare thread serve all other connections of this thread; a slow script calls this.
pub(crate) fn hand_over_connections() {
    HAND_OVER.with_borrow(|hand_over| hand_over.iter().for_each(|hand_over| hand_over()));
}

impl IoThread {
    /// Serves the event loop until another shift begins.
    fn serve(self: &Arc<Self>, shift: Shift) {
        let (event_loop, this) = (self.shared.event_loop(self.number), Arc::clone(self));
        let hand_over: Callback = Arc::new(move || this.hand_over());
        HAND_OVER.set(Some(Arc::clone(&hand_over)));
        let _context = self.runtime.enter();

        // A round comes first, because the blocked one may have left replies to send.
        while event_loop.run_round(&self.shared, shift, &hand_over).is_continue() {
            self.runtime.block_on(event_loop.wait_for_round(shift));
        }
    }

    fn hand_over(self: &Arc<Self>) {
        let (shift, this) = (self.shared.event_loop(self.number).begin_shift(), Arc::clone(self));
        self.runtime.spawn_blocking(move || this.serve(shift));
    }
}
