package holdfast.lock;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

/** One owner, from its call until its grant or its error. It has at most one request under way. */
final class Waiter {
    /** The time for a call that makes one attempt. */
    static final long ATTEMPT_MILLIS = 10_000;
    /** The time for the first reply, so that a limit that is shorter than a round trip still gets a free lock. */
    private static final long GRACE_MILLIS = 1000;
    private static final long GRACE_STEP_MILLIS = 20;
    private static final long REPEAT_MILLIS = 5000;
    /** Without a subscriber, the server keeps a place for one second. */
    private static final long UNSUBSCRIBED_REPEAT_MILLIS = 500;
    private static final long POLL_PAUSE_MILLIS = 100;
    private static final long MIN_BLOCK_MILLIS = 10;
    private static final long GUESS_WARNING_MILLIS = 1000;
    private static final long LONG_WAIT_MILLIS = 60_000;

    final Request request;
    final Claim claim;
    final CompletableFuture<Hold> outcome = new CompletableFuture<>();

    private final Session session;
    private final Loop loop;
    private final Waits waits;
    /** A hold of the same key that may enclose this request, or null. */
    private final Lease guessed;
    /** The innermost hold that encloses this request, or null. */
    private final Lease enclosing;
    private List<Sightings.Sighting> sightings = List.of();
    private Future<?> limit;
    private Future<?> repetition;
    private Future<?> suspicion;
    private boolean wasSent;
    private boolean wasRefused;
    private boolean hasBlocked;
    private boolean hasConnectedSpare;
    private boolean hasReportedLongWait;

    /** Of the last request; null before the first. */
    private Method method;
    private Pipeline via;
    private Pipeline.Pending pending;
    /** Not null if a message arrived while the request was under way. A refusal may be older, so it asks again. */
    private Priority again;

    /** An ordinary request passes through the backlog. An urgent one, whose turn has come, is sent at once. */
    enum Priority { ORDINARY, URGENT }

    /** How a request waits. POLL is the shortest BLOCK, which keeps the place. */
    private enum Method { TRY, QUEUE, BLOCK, POLL }

    Waiter(Session session, Request request, Nesting.Position position) {
        this.session = session;
        this.loop = session.loop;
        this.waits = session.waits;
        this.request = request;
        this.guessed = position.conflict();
        Hold companion = request.options().companion;
        this.enclosing = position.innermost() == null && companion != null ? companion.lease : position.innermost();
        this.claim = request.claim();
    }

    void start() {
        long waitMillis = request.options().waitMillis;
        if (waitMillis == 0) {
            limit = loop.after(ATTEMPT_MILLIS, () -> fail(session.nodes.unavailable()));
        } else if (waitMillis != LockOptions.UNLIMITED) {
            long graceMillis = GRACE_MILLIS - (session.nodes.areStarting() ? 0 : waitMillis);
            limit = loop.after(request.millisUntilLimit() - Math.min(Sightings.LEAD_MILLIS, waitMillis / 2), () -> {
                sightings = wasRefused ? waits.sightings.of(claim) : sightings;
                limit = loop.after(request.millisUntilLimit(), () -> timeOut(graceMillis));
            });
        }
        if (guessed != null) {
            suspicion = loop.after(Math.min(GUESS_WARNING_MILLIS, claim.ttlMillis()), this::suspectDeadlock);
        }
        // On a spare connection, an asynchronous call could be overtaken by the next one of its thread.
        if (request.style() == Request.Style.ASYNC || !waits.isContended(claim.target()) || !tryBlock()) {
            ask(Priority.ORDINARY);
        }
    }

    /** Has the request sent: now, from the backlog, or after the reply that is under way. */
    void ask(Priority priority) {
        if (pending != null) {
            again = again == Priority.URGENT ? again : priority;
        } else if (priority == Priority.URGENT) {
            send();
        } else {
            waits.enterBacklog(this);
        }
    }

    void send() {
        if (!request.mayWait()) {
            send(Method.TRY, session.nodes.main, 0);
        } else if (!waits.isFallingBack()) {
            send(Method.QUEUE, session.nodes.main, 0);
        } else if (!waits.isFirst(this)) {
            unschedule();
            repeatAfter(REPEAT_MILLIS);
        } else if (waits.spare() == null) {
            send(Method.POLL, waits.polls, 1);
        } else {
            send(Method.BLOCK, waits.spare(), Waits.BLOCK_MILLIS);
        }
    }

    /** Whether no message and no reply will announce its turn. */
    boolean lacksPlace() {
        return pending == null && (waits.isFallingBack() || !wasRefused);
    }

    boolean isInsideHold() {
        return enclosing != null && enclosing.isHeld() && request.style() != Request.Style.CAMPAIGN;
    }

    boolean hasWaitedLong() {
        return request.began().monotonicMillis() >= LONG_WAIT_MILLIS;
    }

    void reportLongWait() {
        if (!hasReportedLongWait && request.style() != Request.Style.CAMPAIGN) {
            hasReportedLongWait = true;
            session.reports.warn(claim.owner() + " has waited a minute for the lock " + claim.keys());
        }
    }

    /** Reports the error at once. The place, or a lock that was granted meanwhile, ends in the background. */
    void fail(RuntimeException error) {
        if (wasSent || pending != null && pending.wasSent()) {
            if (pending != null && method == Method.BLOCK) {
                // Ends the blocked request.
                waits.cleanUp(claim, session.nodes.main);
            }
            // In the same pipeline, it cannot overtake the last LOCK.
            waits.cleanUp(claim, pending == null ? session.nodes.main : via);
        }
        refuse(error);
    }

    private void send(Method chosen, Pipeline pipeline, long blockMillis) {
        unschedule();
        waits.countRequests(1);
        method = chosen;
        via = pipeline;
        pending = pipeline.send(() -> words(chosen, blockMillis), blockMillis, this::replied);
    }

    private List<Object> words(Method chosen, long blockMillis) {
        List<Object> words = switch (chosen) {
            case TRY -> claim.lock();
            case QUEUE -> claim.lock("QUEUE", Waits.PLACE_MILLIS, waits.subscriber.channel);
            case BLOCK, POLL -> claim.lock("BLOCK", blockMillis);
        };
        if (request.refusesDeadlock() && !request.owner().hasExpiringLock()) {
            words.add("NODEADLOCK");
        }
        return words;
    }

    /** Sends the one BLOCK of this waiter, if it is the next of its client and another client has the lock. */
    private boolean tryBlock() {
        if (hasBlocked || !waits.isFirst(this) || session.leases.holds(claim.target())) {
            return false;
        }
        long millis = Math.min(Math.min(Waits.BLOCK_MILLIS, claim.ttlMillis() / 4), request.millisUntilLimit() / 2);
        Pipeline spare = waits.spare();
        if (spare == null || millis < MIN_BLOCK_MILLIS) {
            return false;
        }
        if (wasRefused) {
            waits.markContended(claim.target());
        }
        if (spare.isConnected()) {
            hasBlocked = true;
            send(Method.BLOCK, spare, millis);
        } else if (!hasConnectedSpare) {
            // Meanwhile the waiter stays ready for its turn.
            hasConnectedSpare = true;
            spare.connect(() -> waits.takeTurn(claim.owner()));
        }
        return hasBlocked;
    }

    private void replied(Pipeline.Reply reply) {
        endRequest();
        wasRefused = reply.error() == null && reply.values().isEmpty();
        if (method == Method.QUEUE && Errors.refusesQueue(reply.error())) {
            waits.fallBack();
            ask(Priority.ORDINARY);
        } else if (Errors.isDeadlock(reply.error()) && request.owner().settle(claim.keys())) {
            refuse(Errors.classify(reply.error()));
        } else if (reply.error() != null) {
            fail(Errors.classify(reply.error()));
        } else if (wasRefused) {
            waitAgain();
        } else if (!claim.isGrantedBy(reply.values())) {
            fail(new LockException("the reply of the server has no fencing token: " + reply.values(), null));
        } else if (claim.millisUntilRenewal(reply.sent()) <= 0) {
            // Little of the lease may be left. The next request renews it.
            ask(Priority.URGENT);
        } else {
            outcome.complete(session.leases.add(request, reply));
            end();
        }
        waits.sendBacklog();
    }

    private void waitAgain() {
        switch (method) {
            case TRY -> refuse(new LockException.Busy(claim.keys()));
            case QUEUE -> {
                waits.subscriber.start();
                if (!tryBlock()) {
                    repeatAfter(waits.subscriber.isSubscribed() ? REPEAT_MILLIS : UNSUBSCRIBED_REPEAT_MILLIS);
                }
            }
            case BLOCK -> ask(Priority.URGENT);
            case POLL -> repeatAfter(POLL_PAUSE_MILLIS);
        }
    }

    private void repeatAfter(long millis) {
        if (again != null) {
            ask(again);
        } else {
            repetition = loop.after(millis, () -> ask(Priority.ORDINARY));
        }
    }

    /** The grace passes in steps, so that the start of the client and a pause of the JVM do not use it up. */
    private void timeOut(long graceMillis) {
        Nodes nodes = session.nodes;
        if (isEnclosed()) {
            failIfEnclosed();
        } else if (wasRefused || waits.isFallingBack()) {
            fail(nodes.areFailing() ? nodes.unavailable() : Sightings.busy(claim, sightings));
        } else if (graceMillis > 0 && request.began().monotonicMillis() < ATTEMPT_MILLIS) {
            long rest = graceMillis - (nodes.areStarting() ? 0 : GRACE_STEP_MILLIS);
            limit = loop.after(GRACE_STEP_MILLIS, () -> timeOut(rest));
        } else {
            fail(nodes.unavailable());
        }
    }

    private boolean isEnclosed() {
        return guessed != null && guessed.isHeld();
    }

    private void suspectDeadlock() {
        if (isEnclosed()) {
            session.reports.warn("possible deadlock: a thread waits for the lock " + claim.keys()
                    + ", which it has taken itself; if another thread releases it, use LockOptions.independent()");
            suspicion = loop.after(claim.ttlMillis() - request.began().monotonicMillis(), this::failIfEnclosed);
        }
    }

    private void failIfEnclosed() {
        if (isEnclosed()) {
            fail(new LockException.Deadlock(guessed.claim.keys()));
        }
    }

    private void refuse(RuntimeException error) {
        session.reports.event(LockEvent.Kind.REFUSED, request, request.began(), error);
        outcome.completeExceptionally(error);
        end();
    }

    private void end() {
        endRequest();
        Loop.stop(limit);
        Loop.stop(repetition);
        Loop.stop(suspicion);
        waits.remove(this);
    }

    private void unschedule() {
        waits.leaveBacklog(this);
        Loop.stop(repetition);
        again = null;
    }

    private void endRequest() {
        if (pending != null) {
            wasSent |= pending.wasSent();
            pending.withdraw();
            pending = null;
            waits.countRequests(-1);
        }
    }
}
