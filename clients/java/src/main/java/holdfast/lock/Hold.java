package holdfast.lock;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.atomic.AtomicReference;

/** A held lock. Its client renews the lease until {@link #close}. Any thread may use it. */
public final class Hold implements AutoCloseable {
    final Claim claim;
    /** Null unless the user has named one. */
    final Hold enclosing;

    private final Loop loop;
    private final Leases leases;
    private final List<Long> tokens;
    private final AtomicReference<State> state = new AtomicReference<>(State.HELD);
    private final CompletableFuture<Void> lost = new CompletableFuture<>();
    private final CompletableFuture<Void> released = new CompletableFuture<>();
    /** When the last request that got the tokens was sent. */
    private volatile Moment confirmed;

    private enum State { HELD, LOST, RELEASED }

    Hold(Loop loop, Leases leases, Claim claim, Pipeline.Reply grant, Hold enclosing) {
        this.loop = loop;
        this.leases = leases;
        this.claim = claim;
        this.enclosing = enclosing;
        this.tokens = grant.values().stream().map(Long.class::cast).toList();
        this.confirmed = grant.sent();
    }

    /**
     * The fencing token of the first key. Send it with each write, and let the storage refuse a lower one than it has
     * seen.
     */
    public long token() {
        return tokens.get(0);
    }

    /** The fencing token of each key, in the order of the keys. */
    public List<Long> tokens() {
        return tokens;
    }

    /** The name of this hold on the server, for example for LOCKCHECK. */
    public String owner() {
        return claim.owner();
    }

    /** False after the loss or the release. This reads the clock, so it is right directly after a pause of the JVM. */
    public boolean isHeld() {
        if (millisUntilLoss() <= 0) {
            lose();
        }
        return state.get() == State.HELD;
    }

    /** Throws {@link LockException.Lost} unless the lock {@linkplain #isHeld is held}. */
    public void check() {
        if (!isHeld()) {
            throw new LockException.Lost(claim.keys());
        }
    }

    /**
     * Completes if the lock is lost before its release. Stop the work then, within a tenth of the lease. One thread
     * signals all losses of a client, so an action must not block.
     */
    public CompletionStage<Void> lost() {
        return lost.minimalCompletionStage();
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
        try {
            if (beginRelease()) {
                released.join();
            }
        } catch (CompletionException failed) {
            throw Errors.rethrown(failed);
        }
    }

    /** Like {@link #close}, without blocking. Further calls get the same outcome. */
    public CompletableFuture<Void> releaseAsync() {
        beginRelease();
        return loop.handOut(released, unused -> {});
    }

    @Override
    public String toString() {
        return "Hold[keys=" + claim.keys() + ", owner=" + owner() + ", tokens=" + tokens + "]";
    }

    long millisUntilRenewal() {
        return claim.millisUntilRenewal(confirmed);
    }

    long millisUntilLoss() {
        return claim.millisUntilLoss(confirmed);
    }

    void confirm(Moment sent) {
        confirmed = sent;
    }

    void lose() {
        if (state.compareAndSet(State.HELD, State.LOST)) {
            lost.completeAsync(() -> null, loop.lossSignals);
        }
    }

    /** Returns false if the release had begun before. */
    private boolean beginRelease() {
        boolean wasHeld = isHeld();
        State before = state.getAndSet(State.RELEASED);
        if (before != State.RELEASED) {
            loop.execute(() -> leases.release(this, !wasHeld || before == State.LOST, released));
        }
        return before != State.RELEASED;
    }
}
