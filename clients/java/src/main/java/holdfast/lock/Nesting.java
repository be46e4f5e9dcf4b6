package holdfast.lock;

import java.util.ArrayList;
import java.util.List;
import java.util.function.Predicate;

/** Finds the holds that enclose a request: those that the user has named, and those of the calling thread. */
final class Nesting {
    /** What each thread has taken with blocking calls, oldest first. */
    private final ThreadLocal<List<Lease>> ofThread = ThreadLocal.withInitial(ArrayList::new);

    /**
     * Where a request stands among the holds of its caller.
     *
     * @param innermost the enclosing hold that was taken last, or null
     * @param conflict an enclosing hold for which the request would wait, or null
     * @param isCertain no other thread will release {@code conflict}
     */
    record Position(Lease innermost, Lease conflict, boolean isCertain) {
        /** A nested owner lets the server report a deadlock between processes. A guess must not cause that. */
        String newOwner(String name) {
            boolean isNested = innermost != null && conflict == null;
            return isNested ? OwnerIds.inside(innermost.claim.owner(), name) : OwnerIds.create(name);
        }
    }

    Position locate(Claim.Target target, LockOptions options, Request.Style style) {
        Predicate<Lease> blocks = lease -> options.waitMillis > 0 && lease.claim.target().excludes(target);
        Lease innermost = null;
        for (Hold hold = options.enclosing; hold != null && hold.isHeld(); hold = hold.enclosing()) {
            innermost = options.enclosing.lease;
            if (blocks.test(hold.lease)) {
                return new Position(innermost, hold.lease, true);
            }
        }
        Lease guessed = null;
        for (Lease lease : belongsToThread(options, style) ? heldByThread() : List.<Lease>of()) {
            innermost = lease;
            if (blocks.test(lease)) {
                if (lease.request.style() == Request.Style.SCOPED) {
                    return new Position(innermost, lease, true);
                }
                guessed = lease;
            }
        }
        return new Position(innermost, guessed, false);
    }

    void enter(Lease lease) {
        if (belongsToThread(lease.request.options(), lease.request.style())) {
            ofThread.get().add(lease);
        }
    }

    private List<Lease> heldByThread() {
        List<Lease> leases = ofThread.get();
        leases.removeIf(lease -> !lease.isHeld());
        return leases;
    }

    private static boolean belongsToThread(LockOptions options, Request.Style style) {
        return options.belongsToThread && style != Request.Style.ASYNC;
    }
}
