package holdfast.lock;

import java.lang.ref.WeakReference;
import java.util.List;
import java.util.concurrent.Future;

/** Renews one hold until its release or its loss. */
final class Renewal {
    private static final long PAUSE_MILLIS = 100;

    private final Session session;
    private final Lease lease;
    /** Null after the warning that no code can release the lock. */
    private WeakReference<Hold> handle;
    private Future<?> timer;
    private Pipeline.Pending pending;
    /** What the latest attempt has asked for. */
    private Lease.Term asked;
    private boolean isRepeating;

    Renewal(Session session, Hold hold) {
        this.session = session;
        this.lease = hold.lease;
        this.handle = new WeakReference<>(hold);
        tendAfter(lease.millisUntilRenewal());
    }

    /** Signals the loss or begins a renewal if one is due, and sets the timer for the next of them. */
    void tend() {
        if (!lease.isHeld()) {
            return;
        }
        if (lease.millisUntilRenewal() <= 0) {
            renewNow();
        }
        tendAfter(pending == null ? lease.millisUntilRenewal() : Long.MAX_VALUE);
    }

    /** Begins a renewal, also before it is due, unless one is under way. */
    void renewNow() {
        if (pending != null || !lease.isHeld()) {
            return;
        }

        if (!isRepeating && !isLate()) {
            lease.threaten(LossReason.NO_SERVER);
        }
        pending = session.nodes.main.sendAtOnce(this::words, this::replied);
        reportIfAbandoned();
    }

    void stop() {
        Loop.stop(timer);
        if (pending != null) {
            pending.withdraw();
        }
    }

    private List<Object> words() {
        asked = lease.nextTerm();
        return lease.claim.renew(asked.millis());
    }

    private void replied(Pipeline.Reply reply) {
        pending = null;
        isRepeating = reply.error() != null;
        if (lease.tokens.equals(reply.values())) {
            if (isLate()) {
                session.reports.warn("late renewal of the lock " + lease.claim.keys() + ": "
                        + -lease.millisUntilRenewal() + " ms after it was due");
            }
            lease.confirm(asked);
            tend();
        } else if (reply.error() == null || Errors.isReply(reply.error(), "WRONGTYPE")) {
            lease.lose(LossReason.DELETED);
        } else {
            lease.threaten(Errors.isDenial(reply.error()) ? LossReason.NO_RIGHT : LossReason.NO_SERVER);
            tendAfter(PAUSE_MILLIS);
        }
    }

    private boolean isLate() {
        return -lease.millisUntilRenewal() > lease.claim.ttlMillis() / 3;
    }

    private void tendAfter(long millis) {
        Loop.stop(timer);
        timer = session.loop.after(Math.min(millis, lease.millisUntilLoss()), this::tend);
    }

    /** The renewals continue, because programs guard a whole process with a lock that they never release. */
    private void reportIfAbandoned() {
        Thread thread = lease.request.thread();
        boolean hasEnded = thread != null && !thread.isAlive();
        if (handle != null && (hasEnded || handle.refersTo(null))) {
            handle = null;
            session.reports.warn("the lock " + lease.claim.keys() + " is still renewed, but "
                    + (hasEnded ? "its thread " + thread.getName() + " has ended" : "its Hold was dropped")
                    + "; withLock and withLockAsync always release");
        }
    }
}
