package holdfast.spring;

import holdfast.lock.LockException;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Supplier;
import org.springframework.util.Assert;

/** One call of {@link LockTemplate}, with the settings of {@link DistributedLock}. It is not thread-safe. */
public final class LockCall {
    private final LockRunner runner;
    private final List<String> keys;
    private final LockPolicy.Builder policy;

    LockCall(LockRunner runner, List<String> keys) {
        this.runner = runner;
        this.keys = keys;
        this.policy = runner.policy("template");
    }

    /** See {@link DistributedLock#name}. It is {@code template} by default. */
    public LockCall name(String name) {
        policy.name = Objects.requireNonNull(name);
        return this;
    }

    /** See {@link DistributedLock#shared}. */
    public LockCall shared() {
        policy.holders = LockPolicy.READERS;
        return this;
    }

    /** See {@link DistributedLock#limit}. */
    public LockCall limit(int holders) {
        policy.limit(holders);
        return this;
    }

    /** See {@link DistributedLock#waitFor}. */
    public LockCall waitFor(Duration wait) {
        policy.waitFor = Objects.requireNonNull(wait);
        return this;
    }

    /** See {@link DistributedLock#ttl}. */
    public LockCall ttl(Duration ttl) {
        policy.ttl = Objects.requireNonNull(ttl);
        return this;
    }

    /** See {@link DistributedLock#holdAtLeast}. */
    public LockCall holdAtLeast(Duration shortest) {
        policy.holdAtLeast = Objects.requireNonNull(shortest);
        return this;
    }

    /** See {@link DistributedLock#holdAtMost}. */
    public LockCall holdAtMost(Duration longest) {
        policy.holdAtMost = Objects.requireNonNull(longest);
        return this;
    }

    /** Runs the work in a fenced transaction of the primary transaction manager: the caller's, or a new one. */
    public LockCall fenced() {
        return fenced("");
    }

    /** Like {@link #fenced()}, with the name or the qualifier of a transaction manager. */
    public LockCall fenced(String transactionManager) {
        policy.database = runner.database(transactionManager);
        policy.isOneTransaction = true;
        return this;
    }

    /** Runs {@code work} under the lock. Throws {@link LockException.Busy} at the end of the wait. */
    public void run(Runnable work) {
        execute(work, OnBusy.THROW, returningTrue(work), null);
    }

    /** Like {@link #run}, and returns the result of {@code work}. */
    public <T> T call(Supplier<T> work) {
        return execute(work, OnBusy.THROW, work, null);
    }

    /** Like {@link #run}, but returns false if the lock is busy. Without {@link #waitFor}, it makes one attempt. */
    public boolean runIfFree(Runnable work) {
        return execute(work, OnBusy.SKIP, returningTrue(work), false);
    }

    /** Waits for the lock and calls {@code work} in this thread. The lock lasts until the result completes. */
    public <T> CompletableFuture<T> callAsync(Supplier<? extends CompletionStage<T>> work) {
        Assert.isNull(policy.database, "a fence cannot follow the work of a future to another thread");
        return runner.runAsync(keys, policy.build(runner.siteOf(work), OnBusy.THROW, true),
                () -> Section.innermost().runBody(work::get));
    }

    /** {@code given} is the lambda of the application, which identifies the call site. */
    private <T> T execute(Object given, OnBusy onBusy, Supplier<T> work, T skipped) {
        FencedDatabase database = policy.database;
        Supplier<T> body = () -> Section.innermost().runBody(work::get);
        return runner.run(keys, policy.build(runner.siteOf(given), onBusy, false),
                () -> database == null ? body.get() : database.inTransaction(body), skipped);
    }

    private static Supplier<Boolean> returningTrue(Runnable work) {
        return () -> {
            work.run();
            return true;
        };
    }
}
