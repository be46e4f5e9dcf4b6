package holdfast.lock;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;

/** Takes locks for the threads of the user: hands each request to the loop, and its outcome back. */
final class Calls {
    /** An interrupted program may be about to end, and should leave no place or lock behind. */
    private static final long INTERRUPT_CLEANUP_MILLIS = 200;

    private final Session session;
    private final Nesting nesting = new Nesting();

    Calls(Session session) {
        this.session = session;
    }

    /** {@code candidate} is the name in an election; otherwise null. */
    Hold acquire(Claim.Target target, LockOptions options, Request.Style style, String candidate)
            throws InterruptedException {
        Moment began = Moment.now();
        Hold hold;
        do {
            if (Thread.interrupted()) {
                throw new InterruptedException();
            }
            hold = await(begin(target, options, style, candidate, began));
        } while (!accept(hold));
        return hold;
    }

    Hold acquireUninterruptibly(Claim.Target target, LockOptions options) {
        Moment began = Moment.now();
        Hold hold;
        do {
            hold = Errors.join(begin(target, options, Request.Style.SCOPED, null, began).outcome);
        } while (!accept(hold));
        return hold;
    }

    /** Completes {@code future} in the pool for actions. If the user completes it first, the owner gives up. */
    void acquireAsync(Claim.Target target, LockOptions options, Moment began, CompletableFuture<Hold> future) {
        Waiter waiter;
        try {
            waiter = begin(target, options, Request.Style.ASYNC, null, began);
        } catch (LockException.Deadlock deadlock) {
            future.completeExceptionally(deadlock);
            return;
        }
        String owner = waiter.claim.owner();
        future.whenCompleteAsync((hold, error) -> session.waits.cancel(owner), session.loop);
        waiter.outcome.whenCompleteAsync((hold, error) -> {
            if (error != null) {
                future.completeExceptionally(error);
            } else if (!accept(hold)) {
                acquireAsync(target, options, began, future);
            } else if (!future.complete(hold)) {
                hold.lease.abandon();
            }
        }, session.loop.callbacks);
    }

    private Waiter begin(
            Claim.Target target, LockOptions options, Request.Style style, String candidate, Moment began) {
        Nesting.Position position = nesting.locate(target, options, style);
        Owner owner = options.companion == null ? null : options.companion.lease.request.owner();
        boolean mayShare = candidate == null && style != Request.Style.ASYNC && position.conflict() == null;
        if (owner == null || !mayShare || !owner.admit(session.nodes, target.keys())) {
            String id = candidate == null ? position.newOwner(options.name) : candidate + "/" + OwnerIds.create("");
            owner = new Owner(id, session.nodes, mayShare ? Thread.currentThread() : null, target.keys());
        }
        Thread thread = style == Request.Style.SCOPED ? Thread.currentThread() : null;
        Claim claim = new Claim(target, owner.id, options.leaseMillis());
        Request request = new Request(claim, owner, options, style, thread, began);
        if (position.isCertain()) {
            LockException deadlock = new LockException.Deadlock(position.conflict().claim.keys());
            session.reports.event(LockEvent.Kind.REFUSED, request, began, deadlock);
            throw deadlock;
        }
        Waiter waiter = new Waiter(session, request, position);
        session.loop.execute(() -> session.waits.add(waiter));
        return waiter;
    }

    private Hold await(Waiter waiter) throws InterruptedException {
        try {
            return waiter.outcome.get();
        } catch (ExecutionException failed) {
            throw Errors.rethrown(failed);
        } catch (InterruptedException interrupted) {
            session.loop.call(() -> {
                session.waits.cancel(waiter.claim.owner());
                CompletableFuture<Void> released = waiter.outcome.thenCompose(hold -> {
                    hold.lease.abandon();
                    return hold.lease.released;
                });
                return Loop.allOf(List.of(released, session.waits.awaitCleanups(INTERRUPT_CLEANUP_MILLIS)));
            }).completeOnTimeout(null, INTERRUPT_CLEANUP_MILLIS, TimeUnit.MILLISECONDS).join();
            throw interrupted;
        }
    }

    /** The loop renews a grant on its way to the caller. One that was lost nevertheless is requested again. */
    private boolean accept(Hold hold) {
        boolean isHeld = hold.isHeld();
        if (isHeld) {
            nesting.enter(hold.lease);
        } else {
            hold.lease.abandon();
        }
        return isHeld;
    }
}
