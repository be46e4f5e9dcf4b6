package holdfast.lock;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/**
 * The threads of a client. One of them, the loop, owns all state of nodes, pipelines, waits and leases, which therefore
 * need no locks. It never blocks, and never runs code of the user. All threads are daemons, and end when they are idle.
 */
final class Loop implements Executor {
    private static final int CALLBACK_THREADS = 4;
    private static final long IDLE_SECONDS = 10;

    /** For calls of Lettuce that block. */
    final Executor connector = Executors.newCachedThreadPool(daemons("connect"));
    /** Apart from other callbacks, because the work that a loss must stop may run in those. */
    final Executor lossSignals = endingWhenIdle(new ScheduledThreadPoolExecutor(1, daemons("loss")));

    private final Executor callbacks =
            new ForkJoinPool(CALLBACK_THREADS, ForkJoinPool.defaultForkJoinWorkerThreadFactory, null, true);
    private final ScheduledThreadPoolExecutor loop =
            endingWhenIdle(new ScheduledThreadPoolExecutor(1, daemons("loop")));

    @Override
    public void execute(Runnable task) {
        after(0, task);
    }

    Future<?> after(long millis, Runnable task) {
        return loop.schedule(() -> runReporting(task), millis, TimeUnit.MILLISECONDS);
    }

    /** Calls {@code action} in the loop with the outcome of {@code work}, or with a timeout. */
    <T> void within(long millis, CompletionStage<T> work, BiConsumer<T, Throwable> action) {
        Future<?> timeout = after(millis, () -> action.accept(null, Errors.timedOut()));
        work.whenComplete((value, error) -> execute(() -> {
            if (timeout.cancel(false)) {
                action.accept(value, error instanceof CompletionException ? error.getCause() : error);
            }
        }));
    }

    /** A future for the user. If the user completes it first, as by cancelling it, {@code unwanted} gets the value. */
    <T> CompletableFuture<T> handOut(CompletableFuture<T> internal, Consumer<T> unwanted) {
        CompletableFuture<T> future = new CompletableFuture<>();
        internal.whenCompleteAsync((value, error) -> {
            if (error != null) {
                future.completeExceptionally(error);
            } else if (!future.complete(value)) {
                unwanted.accept(value);
            }
        }, callbacks);
        return future;
    }

    /** The executor would hide an exception in a future that nobody reads. */
    private static void runReporting(Runnable task) {
        try {
            task.run();
        } catch (RuntimeException | LinkageError error) {
            Thread.currentThread().getUncaughtExceptionHandler().uncaughtException(Thread.currentThread(), error);
        }
    }

    private static ScheduledThreadPoolExecutor endingWhenIdle(ScheduledThreadPoolExecutor executor) {
        executor.setRemoveOnCancelPolicy(true);
        executor.setKeepAliveTime(IDLE_SECONDS, TimeUnit.SECONDS);
        executor.allowCoreThreadTimeOut(true);
        return executor;
    }

    private static ThreadFactory daemons(String name) {
        return task -> {
            Thread thread = new Thread(task, "holdfast-" + name);
            thread.setDaemon(true);
            return thread;
        };
    }
}
