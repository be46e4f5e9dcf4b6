//! Keeps TLS handshakes and key updates from delaying the other tasks of their thread. One step of a handshake can take
//! several milliseconds, and a stranger can start hundreds of them at the same time. I/O threads have their own queue
//! for handshakes (`event_loop.rs`).

use crate::base::time::Clock;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::sleep;

/// After a step that takes at least this time, the next one waits as long.
const SLOW_STEP_US: i64 = 2_000;
/// A step can seem much longer, for example because the process was stopped.
const PAUSE_MAX: Duration = Duration::from_millis(50);

thread_local! {
    static TURNS: Arc<Turns> = Arc::new(Turns::new());
}

/// Lets the handshakes of a thread take one step at a time, the newest first.
///
/// A client gives up a slow handshake and starts another one. If the oldest went first, a long queue would spend all
/// its time on clients that have left, and their new attempts would keep it long.
struct Turns {
    /// Has a permit while no handshake takes a step.
    is_free: Notify,
    clock: Clock,
}

/// Dropping it lets the next handshake take a step.
struct Turn<'a>(&'a Turns);

impl Turns {
    fn new() -> Self {
        let is_free = Notify::new();
        is_free.notify_last();
        Self { is_free, clock: Clock::system() }
    }

    async fn take(&self) -> Turn<'_> {
        // If this future is dropped after it was chosen, `Notify` chooses another one, so no turn is lost.
        self.is_free.notified().await;
        Turn(self)
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.is_free.notify_last();
    }
}

/// Tells a handshake that its socket is ready.
#[derive(Default)]
struct Readiness(Notify);

impl Wake for Readiness {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Runs `handshake`. The handshakes of a thread take one step at a time, and the other tasks run after each.
pub(crate) async fn pace<T>(handshake: impl Future<Output = T>) -> T {
    let (turns, readiness) = (TURNS.with(Arc::clone), Arc::<Readiness>::default());
    let (mut handshake, waker) = (pin!(handshake), Waker::from(Arc::clone(&readiness)));
    loop {
        let turn = turns.take().await;
        let start_us = turns.clock.now_us();
        let step = handshake.as_mut().poll(&mut Context::from_waker(&waker));
        match turns.clock.now_us() - start_us {
            ..SLOW_STEP_US => yield_now().await,
            step_us => sleep(Duration::from_micros(step_us.unsigned_abs()).min(PAUSE_MAX)).await,
        }
        drop(turn);
        match step {
            Poll::Ready(result) => return result,
            Poll::Pending => readiness.0.notified().await,
        }
    }
}

/// Lets other tasks run after each read that fills the buffer. tokio-rustls reads until it has plaintext, so a peer
/// that sends only key updates would occupy the thread.
pub(super) struct YieldingReader<R> {
    reader: R,
    must_yield: bool,
}

impl<R> YieldingReader<R> {
    pub(super) fn new(reader: R) -> Self {
        Self { reader, must_yield: false }
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for YieldingReader<R> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.must_yield) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        ready!(Pin::new(&mut self.reader).poll_read(cx, buffer))?;
        self.must_yield = buffer.remaining() == 0;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::sync::watch;

    #[test]
    fn reader_yields_after_a_read_that_fills_the_buffer() {
        let (mut reader, cx) = (pin!(YieldingReader::new(&b"abc"[..])), &mut Context::from_waker(Waker::noop()));
        let reads = [(); 4].map(|()| reader.as_mut().poll_read(cx, &mut ReadBuf::new(&mut [0; 2])).is_ready());
        assert_eq!(reads, [true, false, true, true]);
    }

    #[tokio::test]
    async fn other_tasks_run_between_the_steps_of_handshakes() {
        const HANDSHAKES: usize = 50;
        let (start, steps) = (watch::Sender::new(false), Arc::new(AtomicUsize::new(0)));
        for _ in 0..HANDSHAKES {
            let (mut start, steps) = (start.subscribe(), Arc::clone(&steps));
            tokio::spawn(pace(async move {
                steps.fetch_add(1, Ordering::Relaxed);
                start.changed().await.expect("the test waits");
                steps.fetch_add(1, Ordering::Relaxed);
            }));
        }
        let mut done = 0;
        while done < 2 * HANDSHAKES {
            yield_now().await;
            let before = std::mem::replace(&mut done, steps.load(Ordering::Relaxed));
            assert!(done - before <= 2, "{} steps at once", done - before);
            start.send_if_modified(|_| done == HANDSHAKES);
        }
    }

    #[tokio::test]
    async fn newest_handshake_goes_first_and_an_ended_one_passes_its_turn_on() {
        let (turns, order) = (TURNS.with(Arc::clone), Arc::new(parking_lot::Mutex::new(Vec::new())));
        let turn = turns.take().await;
        let mut tasks = Vec::new();
        for number in 0..4 {
            let order = Arc::clone(&order);
            tasks.push(tokio::spawn(pace(async move { order.lock().push(number) })));
            yield_now().await;
        }

        drop(turn);
        tasks.pop().expect("the newest").abort();
        for task in tasks {
            task.await.expect("it has had its turn");
        }
        assert_eq!(*order.lock(), [2, 1, 0]);
    }
}
