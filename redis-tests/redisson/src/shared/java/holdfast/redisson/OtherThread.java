package holdfast.redisson;

import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** Runs work in new threads, because for Redisson each thread is a different owner. */
final class OtherThread {
    /** Running work: its result, and its thread, which a test can interrupt. */
    record Work<T>(CompletableFuture<T> result, Thread thread) {
        /** Waits up to 30 s for the result. Throws the exception of the work. */
        T get() throws Exception {
            return get(30_000);
        }

        T get(long waitMs) throws Exception {
            try {
                return result.get(Time.limit(waitMs), TimeUnit.MILLISECONDS);
            } catch (ExecutionException failure) {
                if (failure.getCause() instanceof Exception thrown) {
                    throw thrown;
                }
                throw new AssertionError(failure.getCause());
            } catch (TimeoutException late) {
                throw new AssertionError("the other thread has not finished after " + Time.limit(waitMs) + " ms");
            }
        }

        boolean done() {
            return result.isDone();
        }
    }

    /** Work without a result. */
    interface Step {
        void run() throws Exception;
    }

    private OtherThread() {
    }

    static <T> Work<T> start(Callable<T> work) {
        CompletableFuture<T> result = new CompletableFuture<>();
        Thread thread = new Thread(() -> {
            try {
                result.complete(work.call());
            } catch (Throwable thrown) {
                result.completeExceptionally(thrown);
            }
        });
        thread.setDaemon(true);
        thread.start();
        return new Work<>(result, thread);
    }

    static Work<Void> begin(Step step) {
        return start(() -> {
            step.run();
            return null;
        });
    }

    /** Runs the work in a new thread and returns its result. */
    static <T> T call(Callable<T> work) throws Exception {
        return start(work).get();
    }

    /** Like `call`, for a boolean. */
    static boolean test(Callable<Boolean> condition) throws Exception {
        return call(condition);
    }

    static void run(Step step) throws Exception {
        begin(step).get();
    }
}
