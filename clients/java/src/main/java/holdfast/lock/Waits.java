package holdfast.lock;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.function.Consumer;
import java.util.stream.Stream;

/**
 * The owners of a client that wait for a lock.
 *
 * <p>LOCK with QUEUE gives an owner a place and replies at once. The server publishes the owner when its turn comes,
 * and the same request then takes the lock. A message is only a hint: nothing but a reply grants a lock.
 *
 * <p>If the server refuses QUEUE, only the first waiter for each target asks, with BLOCK.
 */
final class Waits {
    static final long BLOCK_MILLIS = 1000;
    private static final long PLACE_MILLIS = 30_000;
    private static final long REPEAT_MILLIS = 5000;
    /** Without a subscriber, the server keeps a place for one second. */
    private static final long UNSUBSCRIBED_REPEAT_MILLIS = 500;
    /** The time for the first reply, whatever the limit of the wait. */
    private static final long ATTEMPT_MILLIS = 10_000;
    private static final long GRACE_STEP_MILLIS = 5;
    private static final long LEAVE_MILLIS = 2000;
    private static final long FALLBACK_MILLIS = 60_000;
    private static final long POLL_PAUSE_MILLIS = 100;
    private static final int MAX_BLOCKED = 4;

    private final Loop loop;
    private final Nodes nodes;
    private final Pipeline urgent;
    private final Pipeline ordinary;
    private final Deque<Pipeline> forBlocking = new ArrayDeque<>();
    private final Subscriber subscriber;
    /** Oldest first, as in each line. */
    private final Map<String, Waiter> byOwner = new LinkedHashMap<>();
    private final Map<Claim.Target, Set<Waiter>> lines = new HashMap<>();
    /** Ordinary requests wait here and not in their pipeline, so that one whose turn comes can still go first. */
    private final Set<Waiter> backlog = new LinkedHashSet<>();
    private int asking;
    private Moment fellBack;
    private boolean isClosed;

    /** How a request waits. POLL is the shortest BLOCK, which keeps the place. */
    private enum Method { TRY, QUEUE, BLOCK, POLL }

    Waits(Loop loop, Nodes nodes, Pipeline urgent) {
        this.loop = loop;
        this.nodes = nodes;
        this.urgent = urgent;
        this.ordinary = new Pipeline(loop, nodes);
        this.subscriber = new Subscriber(loop, nodes, this);
        Stream.generate(() -> new Pipeline(loop, nodes)).limit(MAX_BLOCKED).forEach(forBlocking::add);
    }

    /** Calls one of the two functions. Before an error, the owner leaves the queue. */
    void add(Claim claim, long waitMillis, Consumer<Pipeline.Reply> onGrant, Consumer<RuntimeException> onError) {
        if (isClosed) {
            onError.accept(new LockException.Closed());
            return;
        }
        Waiter waiter = new Waiter(claim, waitMillis > 0, onGrant, onError);
        byOwner.put(claim.owner(), waiter);
        if (waiter.mayWait) {
            lines.computeIfAbsent(claim.target(), target -> new LinkedHashSet<>()).add(waiter);
        }
        if (waitMillis != LockOptions.UNLIMITED) {
            waiter.limit = loop.after(waiter.mayWait ? waitMillis : ATTEMPT_MILLIS, waiter::timeOut);
        }
        waiter.ask(ordinary);
    }

    void cancel(String owner) {
        Optional.ofNullable(byOwner.get(owner)).ifPresent(waiter -> waiter.fail(new CancellationException()));
    }

    void takeTurn(String owner) {
        Optional.ofNullable(byOwner.get(owner)).ifPresent(waiter -> waiter.ask(urgent));
    }

    /**
     * Asks for the likely successor of a hold that is being released. That request travels with the release, so the
     * hand-over costs one commit instead of two. Without a subscription, it could overtake places that have ended.
     */
    void anticipateTurn(Claim.Target target) {
        if (subscriber.isSubscribed() || isFallingBack()) {
            firstFor(target).ifPresent(waiter -> waiter.ask(urgent));
        }
    }

    /** Keeps the order of arrival, in case the server has forgotten it. */
    void repeatAll() {
        byOwner.values().forEach(waiter -> waiter.ask(ordinary));
    }

    void fallBack() {
        fellBack = Moment.now();
    }

    boolean needMessages() {
        return !lines.isEmpty() && !isFallingBack();
    }

    CompletableFuture<Void> close() {
        isClosed = true;
        return CompletableFuture.allOf(List.copyOf(byOwner.values()).stream()
                .map(waiter -> waiter.fail(new LockException.Closed()))
                .toArray(CompletableFuture<?>[]::new));
    }

    private boolean isFallingBack() {
        return fellBack != null && fellBack.monotonicMillis() < FALLBACK_MILLIS;
    }

    private Optional<Waiter> firstFor(Claim.Target target) {
        return Optional.ofNullable(lines.get(target)).map(line -> line.iterator().next());
    }

    private void sendBacklog() {
        while (asking < Pipeline.MAX_BATCH && !backlog.isEmpty() && !isClosed) {
            backlog.iterator().next().send(ordinary);
        }
    }

    private static void stop(Future<?> timer) {
        if (timer != null) {
            timer.cancel(false);
        }
    }

    /** It has at most one request under way. */
    private final class Waiter {
        final Moment began = Moment.now();
        final Claim claim;
        final boolean mayWait;
        final Consumer<Pipeline.Reply> onGrant;
        final Consumer<RuntimeException> onError;
        Future<?> limit;
        Future<?> repetition;
        boolean wasRefused;

        /** Of the last request; null before the first. */
        Method method;
        Pipeline via;
        Pipeline.Pending pending;
        /** Where to ask once more, because a hint has overtaken the reply. */
        Pipeline again;

        Waiter(Claim claim, boolean mayWait, Consumer<Pipeline.Reply> onGrant, Consumer<RuntimeException> onError) {
            this.claim = claim;
            this.mayWait = mayWait;
            this.onGrant = onGrant;
            this.onError = onError;
        }

        /** Has the request sent: now, from the backlog, or after the reply that is under way. */
        void ask(Pipeline preferred) {
            if (pending != null) {
                again = again == urgent ? urgent : preferred;
            } else if (preferred == urgent) {
                send(urgent);
            } else {
                backlog.add(this);
                sendBacklog();
            }
        }

        void send(Pipeline preferred) {
            backlog.remove(this);
            stop(repetition);
            again = null;
            if (!mayWait) {
                send(Method.TRY, preferred, 0, claim.lock());
            } else if (!isFallingBack()) {
                send(Method.QUEUE, preferred, 0, claim.lock("QUEUE", PLACE_MILLIS, subscriber.channel));
            } else if (firstFor(claim.target()).orElseThrow() != this) {
                repeatAfter(REPEAT_MILLIS);
            } else if (forBlocking.isEmpty()) {
                send(Method.POLL, ordinary, 1, claim.lock("BLOCK", 1));
            } else {
                send(Method.BLOCK, forBlocking.pop(), BLOCK_MILLIS, claim.lock("BLOCK", BLOCK_MILLIS));
            }
        }

        void send(Method chosen, Pipeline pipeline, long blockMillis, List<Object> words) {
            asking++;
            method = chosen;
            via = pipeline;
            pending = pipeline.send(words, blockMillis, this::replied);
        }

        void replied(Pipeline.Reply reply) {
            endRequest();
            wasRefused = reply.error() == null && reply.values().isEmpty();
            if (method == Method.QUEUE && Errors.refusesQueue(reply.error())) {
                fallBack();
                ask(ordinary);
            } else if (reply.error() != null) {
                fail(Errors.classify(reply.error()));
            } else if (wasRefused) {
                refused();
            } else if (claim.millisUntilRenewal(reply.sent()) <= 0) {
                // Little of the lease may be left. The next request renews it.
                ask(urgent);
            } else {
                remove();
                onGrant.accept(reply);
            }
            sendBacklog();
        }

        void refused() {
            switch (method) {
                case TRY -> {
                    remove();
                    onError.accept(new LockException.Busy(claim.keys()));
                }
                case QUEUE -> {
                    subscriber.start();
                    repeatAfter(subscriber.isSubscribed() ? REPEAT_MILLIS : UNSUBSCRIBED_REPEAT_MILLIS);
                }
                case BLOCK -> ask(urgent);
                case POLL -> repeatAfter(POLL_PAUSE_MILLIS);
            }
        }

        void repeatAfter(long millis) {
            if (again != null) {
                ask(again);
            } else {
                repetition = loop.after(millis, () -> ask(ordinary));
            }
        }

        void timeOut() {
            if (nodes.areFailing()) {
                fail(nodes.unavailable());
            } else if (wasRefused || mayWait && isFallingBack()) {
                fail(new LockException.Busy(claim.keys()));
            } else if (began.monotonicMillis() < ATTEMPT_MILLIS) {
                // A limit that is shorter than a round trip still gets a lock that is free.
                limit = loop.after(GRACE_STEP_MILLIS, this::timeOut);
            } else {
                fail(nodes.unavailable());
            }
        }

        /** Gives up the place, or the lock that was granted meanwhile, and then reports the error. */
        CompletableFuture<Void> fail(RuntimeException error) {
            CompletableFuture<?> unlocked = method == null ? CompletableFuture.completedFuture(null) : unlock();
            remove();
            CompletableFuture<Void> left = new CompletableFuture<>();
            loop.within(nodes.areFailing() ? 0 : LEAVE_MILLIS, unlocked, (reply, timeout) -> left.complete(null));
            return left.thenRun(() -> onError.accept(error));
        }

        CompletableFuture<?> unlock() {
            long limitMillis = Math.max(PLACE_MILLIS, claim.ttlMillis());
            if (pending != null && method == Method.BLOCK) {
                // Ends the blocked request.
                urgent.insist(claim.unlock(), limitMillis);
            }
            // In the same pipeline, it cannot overtake the last LOCK.
            return (pending == null ? urgent : via).insist(claim.unlock(), limitMillis);
        }

        void remove() {
            endRequest();
            stop(limit);
            stop(repetition);
            backlog.remove(this);
            byOwner.remove(claim.owner());
            lines.computeIfPresent(claim.target(), (target, line) -> line.remove(this) && line.isEmpty() ? null : line);
            // Without a queued place, no message will call the next one.
            firstFor(claim.target())
                    .filter(next -> next.pending == null && (isFallingBack() || !next.wasRefused))
                    .ifPresent(backlog::add);
            sendBacklog();
        }

        void endRequest() {
            if (pending != null) {
                pending.withdraw();
                pending = null;
                asking--;
                if (method == Method.BLOCK) {
                    forBlocking.push(via);
                }
            }
        }
    }
}
