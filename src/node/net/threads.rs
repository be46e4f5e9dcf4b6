//! Starts the threads that run tokio tasks.

use std::io;
use std::pin::pin;
use std::sync::mpsc::channel;
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};

/// The stack of a thread that may use the engine, and so run Lua. Lua can nest 200 C calls, each with a few kilobytes
/// of state for pattern matching.
pub(crate) const STACK_BYTES: usize = 16 << 20;

/// Starts a thread that runs tasks which take no time from the I/O threads. It runs until the process ends.
pub(crate) fn run_thread(name: &str) -> io::Result<Handle> {
    let (sender, receiver) = channel();
    let mut builder = Builder::new_current_thread();
    builder.thread_name(name);
    std::thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(move || {
        let runtime = build_runtime(&mut builder)?;
        // The caller waits for this handle, so the receiver exists.
        let _ = sender.send(runtime.handle().clone());
        runtime.block_on(std::future::pending::<io::Result<()>>())
    })?;
    receiver.recv().map_err(io::Error::other)
}

/// Wakes `task` when this thread has run all tasks that are ready, and has polled its sockets. Outside a task, wakes
/// it at once.
pub(crate) fn wake_after_other_tasks(task: &Waker) {
    let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(task));
}

pub(super) fn build_runtime(builder: &mut Builder) -> io::Result<Runtime> {
    let forever = Duration::from_secs(u32::MAX.into());
    let runtime = builder.thread_stack_size(STACK_BYTES).thread_keep_alive(forever).enable_all().build()?;
    // Starts a spare thread for slow scripts, lookups of host names and other blocking work. tokio would panic if it
    // needed such a thread, and the system could start none.
    runtime.spawn_blocking(|| ());
    Ok(runtime)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Clock;
    use std::fs::{read_dir, read_to_string};
    use std::path::PathBuf;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn each_runtime_has_a_spare_thread() {
        run_thread("other-77").expect("a thread");
        wait_for_two_threads("other-77\n");
    }

    fn wait_for_two_threads(wanted: &str) {
        let is_named = |path: PathBuf| read_to_string(path.join("comm")).is_ok_and(|name| name == wanted);
        let threads =
            || read_dir("/proc/self/task").expect("threads").flatten().filter(|it| is_named(it.path())).count();
        let clock = Clock::system();
        let start_us = clock.now_us();
        while threads() < 2 {
            assert!(clock.now_us() - start_us < 60_000_000, "there is no second thread");
            std::thread::yield_now();
        }
    }
}
