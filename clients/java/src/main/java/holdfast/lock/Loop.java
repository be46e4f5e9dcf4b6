package holdfast.lock;

import java.util.Collection;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.ForkJoinWorkerThread;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.Supplier;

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
    final Executor reporter = endingWhenIdle(new ScheduledThreadPoolExecutor(1, daemons("report")));
    /** For the actions of the user's futures. */
    final Executor callbacks = new ForkJoinPool(CALLBACK_THREADS, workers(), null, true);

    private final ScheduledThreadPoolExecutor loop =
            endingWhenIdle(new ScheduledThreadPoolExecutor(1, daemons("loop")));
    private final Consumer<Throwable> onFault;

    /** {@code onFault} runs in the loop, and gets what a task throws. */
    Loop(Consumer<Throwable> onFault) {
        this.onFault = onFault;
    }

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
                action.accept(value, unwrap(error));
            }
        }));
    }

    /** Runs {@code task} in the loop, and completes with its result. */
    <T> CompletableFuture<T> call(Supplier<CompletableFuture<T>> task) {
        return CompletableFuture.supplyAsync(task, this).thenCompose(result -> result);
    }

    /** A future for the user, whose actions do not run in the loop. */
    <T> CompletableFuture<T> handOut(CompletableFuture<T> internal) {
        CompletableFuture<T> future = new CompletableFuture<>();
        internal.whenCompleteAsync((value, error) -> complete(future, value, error), callbacks);
        return future;
    }

    /** With {@code value} if {@code error} is null. */
    static <T> void complete(CompletableFuture<T> future, T value, Throwable error) {
        if (error == null) {
            future.complete(value);
        } else {
            future.completeExceptionally(unwrap(error));
        }
    }

    /** Completes normally when all have completed in any way. */
    static CompletableFuture<Void> allOf(Collection<? extends CompletableFuture<?>> futures) {
        return CompletableFuture.allOf(futures.toArray(CompletableFuture<?>[]::new)).exceptionally(_ -> null);
    }

    /** No effect for null. */
    static void stop(Future<?> timer) {
        if (timer != null) {
            timer.cancel(false);
        }
    }

    private static Throwable unwrap(Throwable error) {
        return error instanceof CompletionException && error.getCause() != null ? error.getCause() : error;
    }

    /** The executor would hide an exception in a future that nobody reads. */
    private void runReporting(Runnable task) {
        try {
            task.run();
        } catch (RuntimeException | Error error) {
            onFault.accept(error);
        }
    }

    /** The default class loader of such threads does not find the classes in a jar of Spring Boot. */
    private static ForkJoinPool.ForkJoinWorkerThreadFactory workers() {
        ClassLoader loader = Thread.currentThread().getContextClassLoader();
        return pool -> {
            ForkJoinWorkerThread thread = ForkJoinPool.defaultForkJoinWorkerThreadFactory.newThread(pool);
            thread.setContextClassLoader(loader);
            return thread;
        };
    }

    private static ScheduledThreadPoolExecutor endingWhenIdle(ScheduledThreadPoolExecutor executor) {
        executor.setRemoveOnCancelPolicy(true);
        executor.setKeepAliveTime(IDLE_SECONDS, TimeUnit.SECONDS);
        executor.allowCoreThreadTimeOut(true);
        return executor;
    }

    private static ThreadFactory daemons(String name) {
        return Thread.ofPlatform().name("holdfast-" + name).daemon().factory();
    }
}
