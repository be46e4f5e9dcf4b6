package holdfast.lock;

import io.lettuce.core.AbstractRedisClient;
import io.lettuce.core.RedisURI;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.function.Supplier;

/** The parts of one client, its requests that take no lock, and its end. */
final class Session {
    private static final long CLEANUP_MILLIS = 1000;

    final Loop loop = new Loop(this::failCalls);
    final Reports reports;
    final Nodes nodes;
    final Waits waits;
    final Leases leases = new Leases(this);

    private final Set<CompletableFuture<?>> queries = new HashSet<>();
    private boolean isClosed;

    /** Without {@code uris}, the client belongs to the user. */
    Session(Supplier<AbstractRedisClient> client, List<RedisURI> uris, Duration timeout, List<LockListener> listeners) {
        boolean ownsClient = !uris.isEmpty();
        List<Node> all = ownsClient ? uris.stream().map(Node::new).toList() : List.of(new Node(null));
        this.reports = new Reports(loop.reporter, listeners);
        this.nodes = new Nodes(loop, reports, leases, new Connections(loop, client, ownsClient), all, timeout);
        this.waits = new Waits(loop, nodes);
    }

    /** In the loop: completes {@code call} with the reply. If the caller cancels it, the attempts end. */
    void query(Pipeline pipeline, List<Object> words, long blockMillis, CompletableFuture<List<Object>> call) {
        if (isClosed) {
            call.completeExceptionally(new LockException.Closed());
            return;
        }
        queries.add(call);
        Pipeline.Pending pending = pipeline.send(() -> words, blockMillis,
                reply -> Loop.complete(call, reply.values(), Errors.classify(reply.error())));
        call.whenCompleteAsync((values, error) -> {
            queries.remove(call);
            pending.withdraw();
        }, loop);
    }

    /** Blocks until the reply, which {@code reader} gets in the loop. */
    <T> T ask(List<Object> words, long limitMillis, Function<List<Object>, T> reader) {
        CompletableFuture<List<Object>> call = new CompletableFuture<>();
        Future<?> limit = loop.after(limitMillis, () -> call.completeExceptionally(nodes.unavailable()));
        loop.execute(() -> query(nodes.main, words, 0, call));
        try {
            return Errors.join(call.thenApplyAsync(reader, loop));
        } finally {
            Loop.stop(limit);
        }
    }

    List<Holder> holders(String key) {
        return ask(List.of("LOCKS", "GET", key), Waiter.ATTEMPT_MILLIS, Holder::listOf);
    }

    boolean drain(long limitMillis) {
        try {
            loop.call(() -> {
                waits.drain();
                return leases.awaitEnd().copy().completeOnTimeout(null, limitMillis, TimeUnit.MILLISECONDS);
            }).get();
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        } catch (ExecutionException failed) {
            throw Errors.rethrown(failed);
        }
        return close();
    }

    /** Returns whether all holds had ended. */
    boolean close() {
        boolean hadEnded = Errors.join(loop.call(() -> {
            boolean haveEnded = leases.haveEnded();
            isClosed = true;
            waits.close();
            leases.loseAll();
            queries.forEach(call -> call.completeExceptionally(new LockException.Closed()));
            return disconnect().thenApply(_ -> haveEnded);
        }));
        reports.flush();
        return hadEnded;
    }

    /** In the loop: a release after {@link #close} has its connection only until its outcome. */
    void disconnectIfClosed() {
        if (isClosed) {
            disconnect();
        }
    }

    private CompletableFuture<Void> disconnect() {
        return CompletableFuture.allOf(waits.awaitCleanups(CLEANUP_MILLIS), leases.awaitEnd())
                .thenComposeAsync(_ -> leases.haveEnded() ? nodes.disconnect() : disconnect(), loop);
    }

    /** A task of the loop has thrown, so any call may have lost its next step. Holds still end at their deadline. */
    private void failCalls(Throwable cause) {
        reports.warn("internal error", cause);
        queries.forEach(call -> call.completeExceptionally(Errors.internal(cause)));
        leases.failReleases(() -> Errors.internal(cause));
        waits.failAll(() -> Errors.internal(cause));
    }
}
