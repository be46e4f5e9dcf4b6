package holdfast.lock;

import io.lettuce.core.AbstractRedisClient;
import io.lettuce.core.RedisChannelHandler;
import io.lettuce.core.RedisConnectionStateListener;
import io.lettuce.core.api.StatefulConnection;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiConsumer;
import java.util.function.Supplier;

/** Opens and closes connections. It uses only what all versions of Lettuce from 6.1 on have. */
final class Connections implements RedisConnectionStateListener {
    /** The first connection of a JVM loads many classes. */
    private static final long START_MILLIS = 10_000;
    private static final long SLOW_FAILURE_MILLIS = 1000;

    private final Loop loop;
    private final Supplier<AbstractRedisClient> source;
    private final boolean ownsClient;
    /** For each connection, what to do when it breaks. */
    private final Map<StatefulConnection<?, ?>, Runnable> open = new HashMap<>();
    /** Null between {@link #closeAll} and the next connection. */
    private AbstractRedisClient client;
    /** Completes when no connection is closing. Lettuce warns if its shutdown closes one again. */
    private CompletableFuture<Void> closed = CompletableFuture.completedFuture(null);
    private boolean hasConnected;
    private boolean hasFailedSlowly;

    /** A method of {@link Node}. */
    interface Kind<C> {
        C connect(Node node, AbstractRedisClient client, Duration timeout);
    }

    Connections(Loop loop, Supplier<AbstractRedisClient> source, boolean ownsClient) {
        this.loop = loop;
        this.source = source;
        this.ownsClient = ownsClient;
        client();
    }

    /** Passes a new connection, or an error, to {@code action}. */
    <C extends StatefulConnection<?, ?>> void open(
            Node node, Kind<C> kind, long timeoutMillis, BiConsumer<C, Throwable> action) {
        AbstractRedisClient used = client();
        Moment began = Moment.now();
        CompletableFuture<C> opened = CompletableFuture.supplyAsync(
                () -> kind.connect(node, used, Duration.ofMillis(timeoutMillis)), loop.connector);
        loop.within(timeoutMillis + (hasConnected ? 0 : START_MILLIS), opened, (connection, error) -> {
            if (error == null && used == client) {
                hasConnected = true;
                open.put(Objects.requireNonNull(connection), () -> {});
                action.accept(connection, null);
            } else {
                hasFailedSlowly |= began.monotonicMillis() >= Math.min(timeoutMillis, SLOW_FAILURE_MILLIS);
                opened.thenAccept(StatefulConnection::closeAsync);
                action.accept(null, error == null ? Errors.disconnected() : error);
            }
        });
    }

    boolean hasConnected() {
        return hasConnected;
    }

    /** Whether an attempt may have timed out. If its own thread was late, Lettuce only reports a closed channel. */
    boolean hasFailedSlowly() {
        return hasFailedSlowly;
    }

    void onBreak(StatefulConnection<?, ?> connection, Runnable action) {
        open.replace(connection, action);
    }

    /** Fails the commands that wait for a reply. No effect for null, or for a closed connection. */
    void close(StatefulConnection<?, ?> connection) {
        if (open.remove(connection) != null) {
            closed = Loop.allOf(List.of(closed, connection.closeAsync()));
        }
    }

    /** Also stops the threads of an own client. A later {@link #open} starts them again. */
    CompletableFuture<Void> closeAll() {
        List.copyOf(open.keySet()).forEach(this::close);
        AbstractRedisClient used = client;
        if (used == null) {
            return closed;
        }
        client = null;
        used.removeListener(this);
        return ownsClient ? closed.thenComposeAsync(_ -> used.shutdownAsync(), loop.connector) : closed;
    }

    /** Lettuce must not repeat a command unnoticed: a repeated UNLOCK would look like a lost lock. */
    @Override
    public void onRedisDisconnected(RedisChannelHandler<?, ?> handler) {
        loop.execute(() -> {
            if (handler instanceof StatefulConnection<?, ?> connection && open.containsKey(connection)) {
                Runnable action = open.get(connection);
                close(connection);
                action.run();
            }
        });
    }

    /** Abstract in Lettuce 6.1. The commands get the exception, too. */
    @Override
    public void onRedisExceptionCaught(RedisChannelHandler<?, ?> handler, Throwable cause) {}

    private AbstractRedisClient client() {
        if (client == null) {
            client = source.get();
            client.addListener(this);
        }
        return client;
    }
}
