package holdfast.lock;

import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import java.util.stream.Stream;

/**
 * The owners of a client that wait for a lock, and the connections that they share.
 *
 * <p>LOCK with QUEUE gives an owner a place and replies at once. The server publishes the owner when its turn comes,
 * and the same request then takes the lock. A message is only a hint: nothing but a reply grants a lock.
 *
 * <p>That costs two commits for a hand-over. So the first waiter for a busy target asks once with BLOCK, which costs
 * one. If the server refuses QUEUE, only these first waiters ask, and always with BLOCK.
 */
final class Waits {
    static final long BLOCK_MILLIS = 1000;
    static final long PLACE_MILLIS = 30_000;
    private static final long FALLBACK_MILLIS = 60_000;
    private static final long SWEEP_MILLIS = 1000;
    private static final int MAX_BLOCKED = 4;

    /** A connection of their own, because even the shortest BLOCK would delay renewals. */
    final Pipeline polls;
    final Subscriber subscriber;
    final Sightings sightings;

    private final Loop loop;
    private final List<Pipeline> spares;
    /** Oldest first, as in each line. */
    private final Map<String, Waiter> byOwner = new LinkedHashMap<>();
    private final Map<Claim.Target, Set<Waiter>> lines = new HashMap<>();
    /** Ordinary requests wait here and not in the pipeline, so that renewals and urgent requests can go first. */
    private final Set<Waiter> backlog = new LinkedHashSet<>();
    /** What other clients have held since the last sweep. */
    private final Set<Claim.Target> contended = new HashSet<>();
    private final Set<CompletableFuture<?>> cleanups = new HashSet<>();
    private int asking;
    private Moment fellBack;
    private boolean isSweeping;
    private boolean isDraining;
    private boolean isClosed;

    Waits(Loop loop, Nodes nodes) {
        this.loop = loop;
        this.polls = new Pipeline(loop, nodes);
        this.subscriber = new Subscriber(loop, nodes, this);
        this.sightings = new Sightings(loop, nodes.main);
        this.spares = Stream.generate(() -> new Pipeline(loop, nodes)).limit(MAX_BLOCKED).toList();
    }

    void add(Waiter waiter) {
        byOwner.put(waiter.claim.owner(), waiter);
        if (isClosed || isDraining && !waiter.isInsideHold()) {
            waiter.fail(new LockException.Closed());
            return;
        }
        if (waiter.request.mayWait()) {
            lines.computeIfAbsent(waiter.claim.target(), target -> new LinkedHashSet<>()).add(waiter);
        }
        if (!isSweeping) {
            sweep();
        }
        waiter.start();
    }

    void remove(Waiter waiter) {
        Claim.Target target = waiter.claim.target();
        backlog.remove(waiter);
        byOwner.remove(waiter.claim.owner());
        Set<Waiter> rest = lines.computeIfPresent(target, (same, line) -> {
            line.remove(waiter);
            return line.isEmpty() ? null : line;
        });
        if (rest != null && rest.iterator().next().lacksPlace()) {
            backlog.add(rest.iterator().next());
        }
        sendBacklog();
    }

    void cancel(String owner) {
        Optional.ofNullable(byOwner.get(owner)).ifPresent(waiter -> waiter.fail(new CancellationException()));
    }

    void takeTurn(String owner) {
        Optional.ofNullable(byOwner.get(owner)).ifPresent(waiter -> waiter.ask(Waiter.Priority.URGENT));
    }

    /**
     * Asks for the likely successor of a hold that is being released. That request travels with the release, so the
     * hand-over costs one commit instead of two. Without a subscription, it could overtake places that have ended.
     */
    void anticipateTurn(Claim.Target target) {
        if (subscriber.isSubscribed() || isFallingBack()) {
            firstFor(target).ifPresent(waiter -> waiter.ask(Waiter.Priority.URGENT));
        }
    }

    /** Keeps the order of arrival, in case the server has forgotten it. */
    void repeatAll() {
        byOwner.values().forEach(waiter -> waiter.ask(Waiter.Priority.ORDINARY));
    }

    void fallBack() {
        fellBack = Moment.now();
    }

    boolean isFallingBack() {
        return fellBack != null && fellBack.monotonicMillis() < FALLBACK_MILLIS;
    }

    boolean needMessages() {
        return !lines.isEmpty() && !isFallingBack();
    }

    boolean isFirst(Waiter waiter) {
        return firstFor(waiter.claim.target()).orElse(null) == waiter;
    }

    void markContended(Claim.Target target) {
        contended.add(target);
    }

    boolean isContended(Claim.Target target) {
        return !contended.isEmpty() && contended.contains(target);
    }

    /** A connection that is free for a BLOCK, or null. */
    Pipeline spare() {
        for (Pipeline spare : spares) {
            if (spare.isIdle()) {
                return spare;
            }
        }
        return null;
    }

    void enterBacklog(Waiter waiter) {
        backlog.add(waiter);
        sendBacklog();
    }

    void leaveBacklog(Waiter waiter) {
        backlog.remove(waiter);
    }

    void countRequests(int change) {
        asking += change;
    }

    void sendBacklog() {
        while (asking < Pipeline.MAX_BATCH && !backlog.isEmpty() && !isClosed) {
            backlog.iterator().next().send();
        }
    }

    /** Ends the place or the lock of an owner that has given up, for as long as either can last. */
    void cleanUp(Claim claim, Pipeline pipeline) {
        CompletableFuture<Pipeline.Reply> cleanup = new CompletableFuture<>();
        Pipeline.Pending pending = pipeline.send(claim::unlock, 0, cleanup::complete);
        cleanups.add(cleanup);
        loop.within(Math.max(PLACE_MILLIS, claim.ttlMillis()), cleanup, (reply, timeout) -> {
            pending.withdraw();
            cleanups.remove(cleanup);
        });
    }

    /** Completes when the owners that have given up have left the server, or after the limit. */
    CompletableFuture<Void> awaitCleanups(long limitMillis) {
        return Loop.allOf(cleanups).completeOnTimeout(null, limitMillis, TimeUnit.MILLISECONDS);
    }

    void failAll(Supplier<LockException> error) {
        List.copyOf(byOwner.values()).forEach(waiter -> waiter.fail(error.get()));
    }

    /** Ends and refuses all waits, except those of the work of an open hold. */
    void drain() {
        isDraining = true;
        List<Waiter> refused = byOwner.values().stream().filter(waiter -> !waiter.isInsideHold()).toList();
        // So that the end of one does not send the request of the next.
        refused.forEach(backlog::remove);
        refused.forEach(waiter -> waiter.fail(new LockException.Closed()));
    }

    void close() {
        isClosed = true;
        failAll(LockException.Closed::new);
    }

    private Optional<Waiter> firstFor(Claim.Target target) {
        return Optional.ofNullable(lines.get(target)).map(line -> line.iterator().next());
    }

    private void sweep() {
        contended.clear();
        byOwner.values().stream().takeWhile(Waiter::hasWaitedLong).forEach(Waiter::reportLongWait);
        isSweeping = !byOwner.isEmpty();
        if (isSweeping) {
            loop.after(SWEEP_MILLIS, this::sweep);
        }
    }
}
