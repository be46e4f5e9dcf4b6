package holdfast.lock;

import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.function.Supplier;

/** The holds of a client, from their grant until their release has an outcome. */
final class Leases {
    private static final long RELEASE_MILLIS = 5000;
    private static final long CLOCK_CHECK_MILLIS = 100;
    private static final long CLOCK_TOLERANCE_MILLIS = 10;

    private final Session session;
    private final Map<Lease, Renewal> renewals = new HashMap<>();
    /** How many holds begin with each key. */
    private final Map<String, Integer> firstKeys = new HashMap<>();
    private final Set<Release> releases = new HashSet<>();
    /** Null unless a caller waits for the end of all holds. */
    private CompletableFuture<Void> ended;
    private boolean isWatchingClocks;

    Leases(Session session) {
        this.session = session;
    }

    Hold add(Request request, Pipeline.Reply grant) {
        Hold hold = new Hold(session, new Lease(session, request, grant));
        session.reports.event(LockEvent.Kind.GRANTED, request, request.began(), null);
        renewals.put(hold.lease, new Renewal(session, hold));
        firstKeys.merge(hold.keys().getFirst(), 1, Integer::sum);
        if (!isWatchingClocks) {
            watchClocks(Moment.now());
        }
        return hold;
    }

    /** A hint, which looks only at the first key. */
    boolean holds(Claim.Target target) {
        return firstKeys.containsKey(target.keys().getFirst());
    }

    void renewNow() {
        renewals.values().forEach(Renewal::renewNow);
    }

    void stopRenewing(Lease lease) {
        Renewal renewal = renewals.remove(lease);
        if (renewal != null) {
            renewal.stop();
            firstKeys.compute(lease.claim.keys().getFirst(), (key, count) -> count == 1 ? null : count - 1);
            signalIfEnded();
        }
    }

    void release(Lease lease, long atLeastMillis) {
        releases.add(new Release(lease, atLeastMillis));
        stopRenewing(lease);
        session.waits.anticipateTurn(lease.claim.target());
        session.disconnectIfClosed();
    }

    boolean haveEnded() {
        return renewals.isEmpty() && releases.isEmpty();
    }

    /** Completes when no hold is renewed, and each release has an outcome. */
    CompletableFuture<Void> awaitEnd() {
        if (haveEnded()) {
            return CompletableFuture.completedFuture(null);
        }
        ended = Objects.requireNonNullElseGet(ended, CompletableFuture::new);
        return ended;
    }

    void loseAll() {
        renewals.keySet().forEach(lease -> lease.lose(LossReason.CLOSED));
    }

    void failReleases(Supplier<LockException> error) {
        List.copyOf(releases).forEach(release -> release.settle(false, error.get()));
    }

    private void signalIfEnded() {
        if (ended != null && haveEnded()) {
            ended.complete(null);
            ended = null;
        }
    }

    /** Corrects the timers, which do not count a suspension of the machine. */
    private void watchClocks(Moment last) {
        Moment now = Moment.now();
        if (last.elapsedMillis() - last.monotonicMillis() > CLOCK_TOLERANCE_MILLIS) {
            renewals.values().forEach(Renewal::tend);
        }
        isWatchingClocks = !renewals.isEmpty();
        if (isWatchingClocks) {
            session.loop.after(CLOCK_CHECK_MILLIS, () -> watchClocks(now));
        }
    }

    /** An UNLOCK, or a last renewal for the rest of the shortest hold. It follows the renewals in their pipeline. */
    private final class Release {
        final Lease lease;
        final long atLeastMillis;
        Future<?> timer;
        Pipeline.Pending pending;
        /** Whether the latest attempt was a renewal. */
        boolean keepsLock;

        Release(Lease lease, long atLeastMillis) {
            this.lease = lease;
            this.atLeastMillis = atLeastMillis;
            this.timer = session.loop.after(RELEASE_MILLIS, this::timeOut);
            this.pending = session.nodes.main.send(this::words, 0, this::replied);
        }

        long restMillis() {
            return atLeastMillis - lease.granted.monotonicMillis();
        }

        List<Object> words() {
            long restMillis = restMillis();
            keepsLock = restMillis > 0;
            List<Object> words = keepsLock ? lease.claim.renew(restMillis) : lease.claim.unlock();
            if (keepsLock) {
                lease.request.owner().leaveToExpire(lease);
                words.add("FINAL");
            }
            return words;
        }

        void replied(Pipeline.Reply reply) {
            Loop.stop(timer);
            if (!keepsLock && reply.error() == null) {
                lease.request.owner().settle(lease.claim.keys());
            }
            settle(showsLoss(reply), Errors.classify(reply.error()));
        }

        boolean showsLoss(Pipeline.Reply reply) {
            if (reply.error() != null) {
                return Errors.isReply(reply.error(), "WRONGTYPE");
            }
            boolean mayHaveEndedItself = reply.isRepeated() && restMillis() <= 0;
            List<Long> expected = keepsLock ? lease.tokens : List.of((long) lease.tokens.size());
            return !mayHaveEndedItself && !expected.equals(reply.values());
        }

        /** The attempts continue for as long as the lock can last. */
        void timeOut() {
            timer = session.loop.after(lease.claim.ttlMillis() - RELEASE_MILLIS, () -> pending.withdraw());
            settle(false, session.nodes.unavailable());
        }

        void settle(boolean wasDeleted, LockException error) {
            if (!releases.remove(this)) {
                return;
            }
            if (lease.reason() == null && wasDeleted) {
                lease.recordLoss(LossReason.DELETED);
            } else if (lease.reason() == null) {
                session.reports.event(LockEvent.Kind.RELEASED, lease.request, lease.granted, null);
            }
            Loop.complete(lease.released, null, lease.reason() == null ? error : lease.lossError());
            signalIfEnded();
        }
    }
}
