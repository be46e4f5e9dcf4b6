package holdfast.lock;

import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;

/**
 * The state of a hold, which any thread may read and end. It is apart from {@link Hold}, so that the library can notice
 * when the program drops that handle.
 */
final class Lease {
    final Request request;
    final Claim claim;
    final List<Long> tokens;
    final Moment granted = Moment.now();
    final CompletableFuture<Void> lost = new CompletableFuture<>();
    final CompletableFuture<Void> released = new CompletableFuture<>();

    private final Session session;
    private volatile Term term;
    /** The reason that applies if the term ends without a renewal. */
    private volatile LossReason threat = LossReason.BLOCKED;
    private volatile LossReason reason;
    private volatile boolean isReleasing;

    /** The server keeps the lock for at least {@code millis} after {@code sent}. No renewal follows the last term. */
    record Term(Moment sent, long millis, boolean isLast) {}

    Lease(Session session, Request request, Pipeline.Reply grant) {
        this.session = session;
        this.request = request;
        this.claim = request.claim();
        this.tokens = List.of(grant.values().toArray(Long[]::new));
        // After a BLOCK the lease ends well before the longest hold, because it counts from the request.
        long reachMillis = claim.ttlMillis() - Math.max(0, grant.sent().elapsedMillis() - claim.ttlMillis() / 50);
        this.term = new Term(grant.sent(), claim.ttlMillis(), request.options().atMostMillis <= reachMillis);
    }

    boolean isHeld() {
        long lateMillis = -millisUntilLoss();
        if (lateMillis >= 0) {
            boolean wasBlocked = threat != LossReason.NO_RIGHT && lateMillis > claim.ttlMillis() / 3;
            lose(term.isLast ? LossReason.LONGEST_HOLD : wasBlocked ? LossReason.BLOCKED : threat);
        }
        return reason == null && !isReleasing;
    }

    /** Null unless the lock is known to be lost. */
    LossReason reason() {
        return reason;
    }

    LockException.Lost lossError() {
        return new LockException.Lost(claim.keys(), Objects.requireNonNullElse(reason, LossReason.CLOSED));
    }

    long millisUntilRenewal() {
        return term.isLast ? Long.MAX_VALUE : claim.millisUntilRenewal(term.sent);
    }

    /** The last tenth of a lease is for stopping the work, and for clock drift. */
    long millisUntilLoss() {
        Term present = term;
        return present.millis - claim.ttlMillis() / 10 - present.sent.elapsedMillis();
    }

    /** The term that a renewal asks for now. */
    Term nextTerm() {
        long restMillis = Math.max(1, request.options().atMostMillis - granted.elapsedMillis());
        return new Term(Moment.now(), Math.min(claim.ttlMillis(), restMillis), restMillis <= claim.ttlMillis());
    }

    void confirm(Term next) {
        term = next;
        threat = LossReason.BLOCKED;
    }

    void threaten(LossReason cause) {
        threat = cause;
    }

    /** Signals the loss, unless the hold has ended. */
    synchronized void lose(LossReason cause) {
        if (reason == null && !isReleasing) {
            recordLoss(cause);
            lost.completeAsync(() -> null, session.loop.lossSignals);
            session.loop.execute(() -> session.leases.stopRenewing(this));
        }
    }

    void recordLoss(LossReason cause) {
        reason = cause;
        session.reports.warn(lossError().getMessage() + "; its owner was " + claim.owner());
        session.reports.event(LockEvent.Kind.LOST, request, granted, lossError());
    }

    /** Ends the hold for its user. Returns true at the first call, whose caller must then call {@link #release}. */
    synchronized boolean end() {
        if (isReleasing) {
            return false;
        }
        isHeld();
        isReleasing = true;
        return true;
    }

    /** The server keeps the lock until {@code atLeastMillis} after the grant, unless it was lost. */
    void release(long atLeastMillis) {
        session.loop.execute(() -> session.leases.release(this, reason == null ? atLeastMillis : 0));
    }

    /** Releases a lock that no caller has seen. */
    void abandon() {
        if (end()) {
            release(0);
        }
    }
}
