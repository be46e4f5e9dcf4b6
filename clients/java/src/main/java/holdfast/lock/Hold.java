package holdfast.lock;

import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;

/** A held lock. Its client renews the lease until {@link #close}. Any thread may use it. */
public final class Hold implements AutoCloseable {
    final Lease lease;

    private final Session session;

    Hold(Session session, Lease lease) {
        this.session = session;
        this.lease = lease;
    }

    /** The keys on the server, so with the prefix of the client. */
    public List<String> keys() {
        return lease.claim.keys();
    }

    /** From {@link LockOptions#named}; empty without one. */
    public String name() {
        return lease.request.options().name;
    }

    /**
     * The fencing token of the first key. Send it with each write, and let the storage refuse a lower one than it has
     * seen.
     */
    public long token() {
        return lease.tokens.getFirst();
    }

    /** The fencing token of each key, in the order of the keys. */
    public List<Long> tokens() {
        return lease.tokens;
    }

    /** The name of this hold on the server, for example for LOCKCHECK. */
    public String owner() {
        return lease.claim.owner();
    }

    /** False after the loss or the release. This reads the clock, so it is right directly after a pause of the JVM. */
    public boolean isHeld() {
        return lease.isHeld();
    }

    /** Throws {@link LockException.Lost} unless the lock {@linkplain #isHeld is held}. */
    public void check() {
        if (!isHeld()) {
            throw lease.lossError();
        }
    }

    /**
     * Completes if the lock is lost before its release. Stop the work then, within a tenth of the lease. One thread
     * signals all losses of a client, so an action must not block.
     */
    public CompletionStage<Void> lost() {
        return lease.lost.minimalCompletionStage();
    }

    /** Why the lock was lost; empty while it is held, and after a release in time. */
    public Optional<LossReason> lossReason() {
        return isHeld() ? Optional.empty() : Optional.ofNullable(lease.reason());
    }

    /**
     * Reports a loss that your code has found, as when the storage refuses the token. Renewals end, and the log, the
     * listeners and {@link #lost} learn of it. No effect after a loss or the release.
     */
    public void markLost(LossReason reason) {
        lease.lose(Objects.requireNonNull(reason));
    }

    /**
     * Releases the lock, also if the thread is interrupted. Further calls do nothing.
     *
     * @throws LockException.Lost if the lock was lost
     * @throws LockException.Unavailable if no server answers for five seconds; the client then keeps trying until the
     *     lease ends
     */
    @Override
    public void close() {
        if (beginRelease()) {
            Errors.join(lease.released);
        }
    }

    /** Like {@link #close}, without blocking. Further calls get the same outcome. */
    public CompletableFuture<Void> releaseAsync() {
        beginRelease();
        return session.loop.handOut(lease.released);
    }

    /**
     * Releases the lock as {@link LockClient#withLock} does. Unlike {@link #close}, this only logs a slow or failed
     * release, so that finished work does not look like work that never began.
     *
     * @throws LockException.Lost if the lock was lost
     */
    public void finish() {
        if (beginRelease()) {
            Errors.join(lease.released.exceptionally(this::logUnlessLost));
        }
    }

    /** Like {@link #finish}, without blocking. */
    public CompletableFuture<Void> finishAsync() {
        beginRelease();
        return session.loop.handOut(lease.released.exceptionally(this::logUnlessLost));
    }

    @Override
    public String toString() {
        return "Hold[keys=" + keys() + ", owner=" + owner() + ", tokens=" + tokens() + "]";
    }

    /** Null unless the user has named one. */
    Hold enclosing() {
        return lease.request.options().enclosing;
    }

    private Void logUnlessLost(Throwable error) {
        if (error instanceof LockException.Lost lost) {
            throw lost;
        }
        session.reports.warn("the release of the lock " + keys()
                + " is not confirmed, so the lock may stay until its lease ends: " + error.getMessage());
        return null;
    }

    /** Returns false if the release had begun before. */
    private boolean beginRelease() {
        if (!lease.end()) {
            return false;
        }
        try {
            session.reports.beforeRelease(this);
        } finally {
            lease.release(lease.request.options().atLeastMillis);
        }
        return true;
    }
}
