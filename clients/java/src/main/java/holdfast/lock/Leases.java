package holdfast.lock;

import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

/** Renews and releases the holds of a client. */
final class Leases {
    private static final long RENEWAL_PAUSE_MILLIS = 100;
    private static final long RELEASE_MILLIS = 5000;
    private static final long CLOCK_CHECK_MILLIS = 100;
    private static final long CLOCK_TOLERANCE_MILLIS = 10;

    private final Loop loop;
    private final Nodes nodes;
    private final Pipeline urgent;
    private final Waits waits;
    private final Map<Hold, Lease> all = new HashMap<>();
    private final Set<CompletableFuture<?>> releases = new HashSet<>();
    private boolean isWatchingClocks;

    Leases(Loop loop, Nodes nodes, Pipeline urgent, Waits waits) {
        this.loop = loop;
        this.nodes = nodes;
        this.urgent = urgent;
        this.waits = waits;
    }

    Hold add(Claim claim, Pipeline.Reply grant, Hold enclosing) {
        Hold hold = new Hold(loop, this, claim, grant, enclosing);
        all.put(hold, new Lease(hold));
        if (!isWatchingClocks) {
            watchClocks(Moment.now());
        }
        return hold;
    }

    void release(Hold hold, boolean wasLost, CompletableFuture<Void> outcome) {
        Claim claim = hold.claim;
        Optional.ofNullable(all.get(hold)).ifPresent(Lease::stop);
        var unlocked = urgent.insist(claim.unlock(), Math.max(claim.ttlMillis(), RELEASE_MILLIS));
        waits.anticipateTurn(claim.target());
        releases.add(outcome);
        loop.within(RELEASE_MILLIS, unlocked, (reply, timeout) -> {
            releases.remove(outcome);
            if (wasLost || timeout == null && showsLoss(reply, claim)) {
                outcome.completeExceptionally(new LockException.Lost(claim.keys()));
            } else if (timeout != null) {
                outcome.completeExceptionally(nodes.unavailable());
            } else if (reply.error() != null) {
                outcome.completeExceptionally(Errors.classify(reply.error()));
            } else {
                outcome.complete(null);
            }
        });
    }

    /** Signals the loss to all holders. Completes when the releases that have begun have an outcome. */
    CompletableFuture<Void> close() {
        List.copyOf(all.values()).forEach(Lease::lose);
        return CompletableFuture.allOf(releases.toArray(CompletableFuture<?>[]::new)).exceptionally(reported -> null);
    }

    private static boolean showsLoss(Pipeline.Reply unlocked, Claim claim) {
        if (unlocked.error() != null) {
            return Errors.isReply(unlocked.error(), "WRONGTYPE");
        }
        // If the request was repeated, its first attempt may have released the keys.
        return !unlocked.isRepeated() && !unlocked.values().equals(List.of((long) claim.keys().size()));
    }

    /** Corrects the timers, which do not count a suspension of the machine. */
    private void watchClocks(Moment last) {
        Moment now = Moment.now();
        if (last.elapsedMillis() - last.monotonicMillis() > CLOCK_TOLERANCE_MILLIS) {
            List.copyOf(all.values()).forEach(Lease::tend);
        }
        isWatchingClocks = !all.isEmpty();
        if (isWatchingClocks) {
            loop.after(CLOCK_CHECK_MILLIS, () -> watchClocks(now));
        }
    }

    private final class Lease {
        final Hold hold;
        Future<?> timer;
        Pipeline.Pending renewal;

        Lease(Hold hold) {
            this.hold = hold;
            this.timer = loop.after(hold.millisUntilRenewal(), this::tend);
        }

        /** Signals the loss or begins a renewal if one is due, and sets the timer for the next of them. */
        void tend() {
            if (!hold.isHeld()) {
                stop();
                return;
            }
            if (renewal == null && hold.millisUntilRenewal() <= 0) {
                renewal = urgent.send(hold.claim.lock("XX"), 0, this::renewed);
            }
            tendAfter(renewal == null ? hold.millisUntilRenewal() : Long.MAX_VALUE);
        }

        void renewed(Pipeline.Reply reply) {
            renewal = null;
            if (hold.tokens().equals(reply.values())) {
                hold.confirm(reply.sent());
                tend();
            } else if (reply.error() == null || Errors.isReply(reply.error(), "WRONGTYPE")) {
                lose();
            } else {
                tendAfter(RENEWAL_PAUSE_MILLIS);
            }
        }

        void tendAfter(long millis) {
            timer.cancel(false);
            timer = loop.after(Math.min(millis, hold.millisUntilLoss()), this::tend);
        }

        void lose() {
            hold.lose();
            stop();
        }

        void stop() {
            all.remove(hold);
            timer.cancel(false);
            if (renewal != null) {
                renewal.withdraw();
            }
        }
    }
}
