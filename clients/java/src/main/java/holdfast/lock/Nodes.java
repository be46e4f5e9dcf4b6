package holdfast.lock;

import io.lettuce.core.RedisChannelHandler;
import io.lettuce.core.RedisConnectionStateListener;
import io.lettuce.core.api.StatefulConnection;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiConsumer;
import java.util.function.Function;

/** Chooses the node that all connections of a client use, and opens and closes these. */
final class Nodes {
    static final long FAILOVER_PAUSE_MILLIS = 50;
    /** After whole rounds of failures, the timeout grows up to this factor, so that a slow cluster still serves. */
    private static final int MAX_TIMEOUT_FACTOR = 3;
    /** The longer timeout lasts this long after the last failure. Under overload, each move would add to the load. */
    private static final long FAILURE_MEMORY_MILLIS = 30_000;
    /** The first connection of a JVM loads many classes. */
    private static final long FIRST_CONNECTION_MILLIS = 10_000;

    private final Loop loop;
    private final List<Node> all;
    private final long timeoutMillis;
    private final Set<StatefulConnection<?, ?>> connections = new HashSet<>();
    private int moves;
    private int failures;
    private Moment lastFailure;
    /** Null after a success. */
    private Throwable lastError;
    /** A server has replied, so the addresses are right. */
    private boolean hasContact;
    private boolean isClosed;

    /** The stay at one node. */
    record Visit(Node node, int number, long timeoutMillis) {}

    Nodes(Loop loop, List<Node> all, Duration timeout) {
        this.loop = loop;
        this.all = all;
        this.timeoutMillis = timeout.toMillis();
    }

    Visit current() {
        if (failures > 0 && lastFailure.monotonicMillis() > FAILURE_MEMORY_MILLIS) {
            failures = 0;
        }
        int factor = Math.min(1 + failures / all.size(), MAX_TIMEOUT_FACTOR);
        return new Visit(all.get(moves % all.size()), moves, factor * timeoutMillis);
    }

    void succeeded() {
        lastError = null;
        hasContact = true;
    }

    /** Moves to the next node, unless another connection has already ended this visit. */
    void failed(Visit visit, Throwable error) {
        hasContact |= Errors.isFromServer(error);
        if (visit.number == moves) {
            moves++;
            failures++;
            lastFailure = Moment.now();
            lastError = error;
        }
    }

    boolean areFailing() {
        return lastError != null;
    }

    LockException unavailable() {
        return new LockException.Unavailable(areFailing() ? lastError : Errors.timedOut());
    }

    /** Whether no server has ever replied, although a request has tried each address twice. */
    boolean seemWrong(int attempts) {
        return !hasContact && attempts >= 2 * all.size();
    }

    /** Passes a new connection, or an error, to {@code action}. */
    <C extends StatefulConnection<?, ?>> void open(
            Visit visit, Function<Duration, C> connect, BiConsumer<C, Throwable> action) {
        CompletableFuture<C> opened = isClosed
                ? CompletableFuture.failedFuture(new LockException.Closed())
                : CompletableFuture.completedFuture(Duration.ofMillis(visit.timeoutMillis))
                        .thenApplyAsync(connect, loop.connector);
        loop.within(visit.timeoutMillis + (hasContact ? 0 : FIRST_CONNECTION_MILLIS), opened, (connection, error) -> {
            if (error != null || isClosed) {
                opened.thenAccept(StatefulConnection::closeAsync);
                action.accept(null, isClosed ? new LockException.Closed() : error);
                return;
            }
            connections.add(connection);
            // Lettuce must not repeat a command unnoticed: a repeated UNLOCK would look like a lost lock.
            onDisconnect(connection, () -> close(connection));
            action.accept(connection, null);
        });
    }

    void onDisconnect(StatefulConnection<?, ?> connection, Runnable action) {
        connection.addListener(new RedisConnectionStateListener() {
            @Override
            public void onRedisDisconnected(RedisChannelHandler<?, ?> handler) {
                loop.execute(action);
            }
        });
    }

    /** False for null. */
    boolean isOpen(StatefulConnection<?, ?> connection) {
        return connections.contains(connection);
    }

    /** Fails the commands that wait for a reply. No effect unless the connection is open. */
    CompletableFuture<Void> close(StatefulConnection<?, ?> connection) {
        return connections.remove(connection) ? connection.closeAsync() : CompletableFuture.completedFuture(null);
    }

    CompletableFuture<Void> close() {
        isClosed = true;
        return CompletableFuture.allOf(
                List.copyOf(connections).stream().map(this::close).toArray(CompletableFuture<?>[]::new));
    }
}
