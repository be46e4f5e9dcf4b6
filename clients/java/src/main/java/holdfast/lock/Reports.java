package holdfast.lock;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;

/** Writes the log and calls the listeners, in a thread of its own, because both run code of the user. */
final class Reports {
    private static final System.Logger LOG = System.getLogger("holdfast.lock");
    private static final long FLUSH_MILLIS = 1000;

    private final Executor thread;
    private final List<LockListener> listeners;

    Reports(Executor thread, List<LockListener> listeners) {
        this.thread = thread;
        this.listeners = List.copyOf(listeners);
    }

    /** Not for the loop. {@code cause} may be null. */
    private static void warnNow(String message, Throwable cause) {
        LOG.log(System.Logger.Level.WARNING, message, cause);
    }

    void warn(String message) {
        warn(message, null);
    }

    void warn(String message, Throwable cause) {
        thread.execute(() -> warnNow(message, cause));
    }

    void event(LockEvent.Kind kind, Request request, Moment since, RuntimeException error) {
        if (!listeners.isEmpty()) {
            Claim claim = request.claim();
            Duration duration = Duration.ofNanos(System.nanoTime() - since.nanos());
            LockEvent event = new LockEvent(kind, request.options().name, claim.keys(), claim.owner(), duration, error);
            thread.execute(() -> tell(LockListener::onEvent, event));
        }
    }

    void beforeRelease(Hold hold) {
        tell(LockListener::beforeRelease, hold);
    }

    /** Waits for the earlier reports. The wait has a limit, because the caller may be a listener. */
    void flush() {
        CompletableFuture.runAsync(() -> {}, thread)
                .completeOnTimeout(null, FLUSH_MILLIS, TimeUnit.MILLISECONDS)
                .join();
    }

    private <T> void tell(BiConsumer<LockListener, T> method, T argument) {
        for (LockListener listener : listeners) {
            try {
                method.accept(listener, argument);
            } catch (Exception | LinkageError | AssertionError error) {
                warnNow("a listener has failed", error);
            }
        }
    }
}
