package holdfast.lock;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.TimeUnit;

/** How a lock is taken. Immutable. By default the lease is 30 seconds, and the wait has no limit. */
public final class LockOptions {
    static final long UNLIMITED = Long.MAX_VALUE;
    private static final long DEFAULT_TTL_MILLIS = 30_000;
    private static final long MIN_TTL_MILLIS = 100;

    /** Further arguments of LOCK; none for an exclusive lock. */
    final List<String> mode;
    final long ttlMillis;
    final long waitMillis;
    final boolean belongsToThread;
    /** Null unless the user has named it. */
    final Hold enclosing;

    private LockOptions(String... mode) {
        this(List.of(mode), DEFAULT_TTL_MILLIS, UNLIMITED, true, null);
    }

    private LockOptions(List<String> mode, long ttlMillis, long waitMillis, boolean belongsToThread, Hold enclosing) {
        this.mode = mode;
        this.ttlMillis = ttlMillis;
        this.waitMillis = waitMillis;
        this.belongsToThread = belongsToThread;
        this.enclosing = enclosing;
    }

    /** A lock with one holder. */
    public static LockOptions exclusive() {
        return new LockOptions();
    }

    /** A lock for a reader, which holds it together with other readers. */
    public static LockOptions shared() {
        return new LockOptions("SHARED");
    }

    /** A semaphore with at most so many holders. */
    public static LockOptions limit(int holders) {
        if (holders < 1) {
            throw new IllegalArgumentException("the limit must be at least 1, not " + holders);
        }
        return new LockOptions("SHARED", "LIMIT", Integer.toString(holders));
    }

    /** Sets the lease: how long the lock outlives a holder that has crashed. */
    public LockOptions ttl(Duration ttl) {
        long millis = TimeUnit.MILLISECONDS.convert(ttl);
        if (millis < MIN_TTL_MILLIS) {
            throw new IllegalArgumentException("the lease must be at least 100 ms, not " + millis + " ms");
        }
        return new LockOptions(mode, millis, waitMillis, belongsToThread, enclosing);
    }

    /**
     * Limits the wait, which then ends with {@link LockException.Busy} or {@link LockException.Unavailable}. Zero or
     * less makes one attempt. While no node fails, the first attempt may take up to ten seconds with any limit.
     */
    public LockOptions waitAtMost(Duration wait) {
        long millis = Math.max(0, TimeUnit.MILLISECONDS.convert(wait));
        return new LockOptions(mode, ttlMillis, millis, belongsToThread, enclosing);
    }

    /**
     * Says that {@code hold} is not released during this wait, so that a deadlock can be found. Blocking calls assume
     * that of all holds which their thread has taken.
     */
    public LockOptions inside(Hold hold) {
        return new LockOptions(mode, ttlMillis, waitMillis, belongsToThread, Objects.requireNonNull(hold));
    }

    /** Says that this lock is unrelated to the others of the thread, for example because another thread releases it. */
    public LockOptions independent() {
        return new LockOptions(mode, ttlMillis, waitMillis, false, null);
    }
}
