package holdfast.spring;

import holdfast.lock.LockOptions;
import java.time.Duration;
import org.springframework.util.Assert;

/**
 * All that describes a locked call, except its keys.
 *
 * @param isAsync whether another thread may release the lock
 * @param holders {@link #EXCLUSIVE}, {@link #READERS}, or the limit of a semaphore
 * @param database null without a fence
 * @param joinsTransaction whether the work runs in a transaction that has begun before the grant, if there is one
 * @param isOneTransaction whether one commit decides on the whole work
 */
record LockPolicy(String name, CallSite site, LockOptions options, boolean isAsync, int holders, OnBusy onBusy,
        FencedDatabase database, boolean joinsTransaction, boolean isOneTransaction) {
    static final int EXCLUSIVE = 0;
    static final int READERS = -1;

    /** A semaphore admits several writers, so no order of its reads and commits can protect an update. */
    boolean guardsData() {
        return holders <= 1;
    }

    /** A duration is null unless it is set. */
    static final class Builder {
        String name;
        int holders = EXCLUSIVE;
        Duration ttl;
        Duration waitFor;
        Duration holdAtLeast;
        Duration holdAtMost;
        FencedDatabase database;
        boolean joinsTransaction = true;
        boolean isOneTransaction;

        private final Duration defaultWait;

        Builder(String name, Duration ttl, Duration defaultWait) {
            this.name = name;
            this.ttl = ttl;
            this.defaultWait = defaultWait;
        }

        void limit(int limit) {
            Assert.isTrue(limit > 0, "the limit must be at least 1");
            holders = limit;
        }

        LockPolicy build(CallSite site, OnBusy onBusy, boolean isAsync) {
            Assert.isTrue(database == null || holders == EXCLUSIVE, "only an exclusive lock can be fenced");
            LockOptions options = mode().named(name).ttl(ttl);
            Duration wait = waitFor == null && onBusy == OnBusy.THROW ? defaultWait : waitFor;
            options = wait == null ? options : options.waitAtMost(wait);
            options = holdAtLeast == null ? options : options.holdAtLeast(holdAtLeast);
            options = holdAtMost == null ? options : options.holdAtMost(holdAtMost);
            options = isAsync ? options.independent() : options;
            return new LockPolicy(
                    name, site, options, isAsync, holders, onBusy, database, joinsTransaction, isOneTransaction);
        }

        private LockOptions mode() {
            return switch (holders) {
                case EXCLUSIVE -> LockOptions.exclusive();
                case READERS -> LockOptions.shared();
                default -> LockOptions.limit(holders);
            };
        }
    }
}
