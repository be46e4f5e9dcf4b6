package holdfast.lock;

import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SslOptions;
import io.lettuce.core.TimeoutOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.function.Consumer;

/**
 * Takes locks on a holdfast server. It is thread-safe, and one is enough for a process: any number of holds and waits
 * share three connections.
 *
 * <p>Each call takes its lock as a new owner, so threads exclude each other as processes do. Only {@link #getLock} is
 * reentrant. Elsewhere, a wait for a key that the thread holds fails with {@link LockException.Deadlock}.
 */
public final class LockClient implements AutoCloseable {
    private static final Duration DEFAULT_TIMEOUT = Duration.ofSeconds(2);

    private final Loop loop = new Loop();
    private final Nodes nodes;
    private final Waits waits;
    private final Leases leases;
    private final Runnable shutDown;
    /** What each thread has taken with blocking calls, oldest first. */
    private final ThreadLocal<List<Hold>> threadHolds = ThreadLocal.withInitial(ArrayList::new);
    private final Map<FencedLock.Holder, FencedLock.Entries> entered = new ConcurrentHashMap<>();

    private LockClient(List<Node> all, Duration timeout, Runnable shutDown) {
        this.shutDown = shutDown;
        this.nodes = new Nodes(loop, all, timeout);
        // It carries renewals, releases, and the requests whose turn has come. Other waits cannot delay it.
        Pipeline urgent = new Pipeline(loop, nodes);
        this.waits = new Waits(loop, nodes, urgent);
        this.leases = new Leases(loop, nodes, urgent, waits);
    }

    /**
     * A client for the nodes in {@code urls}, which commas separate. A URL is
     * {@code [redis[s]://][USER:PASSWORD@]HOST[:PORT][/DB]}. The first request opens a connection.
     */
    public static LockClient connect(String urls) {
        return builder(urls).build();
    }

    /** Like {@link #connect}, with further settings. */
    public static Builder builder(String urls) {
        return new Builder(Node.parse(urls));
    }

    /** A client that opens its connections with yours, which has the URI of a server or of Sentinels. */
    public static LockClient using(RedisClient client) {
        return new LockClient(List.of(Node.of(Objects.requireNonNull(client))), DEFAULT_TIMEOUT, () -> {});
    }

    /** A client that opens its connections with yours. */
    public static LockClient using(RedisClusterClient client) {
        return new LockClient(List.of(Node.of(Objects.requireNonNull(client))), DEFAULT_TIMEOUT, () -> {});
    }

    /** Waits in the queue of {@code key} until it has the lock alone. */
    public Hold acquire(String key) throws InterruptedException {
        return acquire(key, LockOptions.exclusive());
    }

    /** Waits in the queue of {@code key} until it has the lock. */
    public Hold acquire(String key, LockOptions options) throws InterruptedException {
        return acquire(List.of(key), options);
    }

    /** Takes all keys or none. While it waits, it holds none of them. */
    public Hold acquire(List<String> keys, LockOptions options) throws InterruptedException {
        return await(claim(keys, options, holdsOfThread(options)), options);
    }

    /**
     * Like {@link #acquire(List, LockOptions)}, without blocking. If you cancel this future, the owner leaves the
     * queue, and releases a lock that was granted meanwhile. Its actions run in a small pool, so give long work to your
     * own executor.
     */
    public CompletableFuture<Hold> acquireAsync(List<String> keys, LockOptions options) {
        try {
            Claim claim = claim(keys, options, List.of());
            CompletableFuture<Hold> future = loop.handOut(begin(claim, options), Hold::releaseAsync);
            future.whenCompleteAsync((hold, error) -> waits.cancel(claim.owner()), loop);
            return future;
        } catch (LockException.Deadlock deadlock) {
            return CompletableFuture.failedFuture(deadlock);
        }
    }

    /** The exclusive lock of {@code key} as a reentrant {@link java.util.concurrent.locks.Lock}. */
    public FencedLock getLock(String key) {
        return getLock(key, LockOptions.exclusive());
    }

    /** Like {@link #getLock(String)}, with another mode or lease. */
    public FencedLock getLock(String key, LockOptions options) {
        return new FencedLock(this, key, options, entered);
    }

    /**
     * Waits until the caller leads the election on {@code key}. It leads for as long as it holds the lock. Observers
     * see {@code name}, for example the address of the caller.
     */
    public Hold campaign(String key, String name) throws InterruptedException {
        return campaign(key, name, LockOptions.exclusive());
    }

    /** Like {@link #campaign(String, String)}, with another lease or a limit for the wait. */
    public Hold campaign(String key, String name, LockOptions options) throws InterruptedException {
        if (!options.mode.isEmpty()) {
            throw new IllegalArgumentException("a leader cannot share its lock");
        }
        Claim.Target target = claim(List.of(key), options, holdsOfThread(options)).target();
        return await(new Claim(target, name.concat("/") + Claim.newOwner(), options.ttlMillis), options);
    }

    /** Follows the election on {@code key}. */
    public LeaderObserver observe(String key) {
        return new LeaderObserver(loop, nodes, key);
    }

    /**
     * Ends all waits and observers. Locks that are still held are lost: their work may still run, so they stay on the
     * server until their leases end. A client that was given to {@code using} stays open.
     */
    @Override
    public void close() {
        CompletableFuture.completedFuture(null)
                .thenComposeAsync(unused -> CompletableFuture.allOf(waits.close(), leases.close()), loop)
                .thenComposeAsync(unused -> nodes.close(), loop)
                .join();
        shutDown.run();
    }

    Hold acquireUninterruptibly(List<String> keys, LockOptions options) {
        try {
            return keep(begin(claim(keys, options, holdsOfThread(options)), options).join(), options);
        } catch (CompletionException failed) {
            throw Errors.rethrown(failed);
        }
    }

    private Hold await(Claim claim, LockOptions options) throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        CompletableFuture<Hold> outcome = begin(claim, options);
        try {
            return keep(outcome.get(), options);
        } catch (ExecutionException failed) {
            throw Errors.rethrown(failed);
        } catch (InterruptedException interrupted) {
            loop.execute(() -> waits.cancel(claim.owner()));
            // The program may be about to end, and should leave no place or lock behind.
            Optional.ofNullable(outcome.exceptionally(left -> null).join()).ifPresent(hold -> {
                try {
                    hold.close();
                } catch (LockException failed) {
                    interrupted.addSuppressed(failed);
                }
            });
            throw interrupted;
        }
    }

    private CompletableFuture<Hold> begin(Claim claim, LockOptions options) {
        CompletableFuture<Hold> outcome = new CompletableFuture<>();
        Consumer<Pipeline.Reply> onGrant = grant -> outcome.complete(leases.add(claim, grant, options.enclosing));
        loop.execute(() -> waits.add(claim, options.waitMillis, onGrant, outcome::completeExceptionally));
        return outcome;
    }

    private List<Hold> holdsOfThread(LockOptions options) {
        List<Hold> holds = threadHolds.get();
        holds.removeIf(hold -> !hold.isHeld());
        return options.belongsToThread ? holds : List.of();
    }

    private Hold keep(Hold hold, LockOptions options) {
        if (options.belongsToThread) {
            threadHolds.get().add(hold);
        }
        return hold;
    }

    /** Names the owner after the innermost enclosing hold, so that the server can report a deadlock. */
    private static Claim claim(List<String> keys, LockOptions options, List<Hold> ofThread) {
        Claim.Target target = new Claim.Target(keys, options.mode);
        Deque<Hold> enclosing = new ArrayDeque<>(ofThread);
        for (Hold hold = options.enclosing; hold != null && hold.isHeld(); hold = hold.enclosing) {
            enclosing.push(hold);
        }
        for (Hold hold : enclosing) {
            if (options.waitMillis > 0 && hold.claim.target().excludes(target)) {
                throw new LockException.Deadlock(hold.claim.keys());
            }
        }
        String owner = enclosing.isEmpty() ? Claim.newOwner() : enclosing.getLast().claim.nestedOwner();
        return new Claim(target, owner, options.ttlMillis);
    }

    /** The settings that a URL cannot carry, or should not. */
    public static final class Builder {
        private final List<RedisURI> uris;
        private final ClientOptions.Builder options = ClientOptions.builder();
        private Duration timeout = DEFAULT_TIMEOUT;

        private Builder(List<RedisURI> uris) {
            this.uris = uris;
        }

        /** Logs in at all nodes. Without ACL, the user is {@code default}. */
        public Builder login(String user, String password) {
            uris.replaceAll(uri -> RedisURI.builder(uri).withAuthentication(user, password).build());
            return this;
        }

        /** Turns TLS on for all nodes. Without this, {@code rediss://} trusts the certificates of the JVM. */
        public Builder ssl(SslOptions ssl) {
            options.sslOptions(ssl);
            uris.forEach(uri -> uri.setSsl(true));
            return this;
        }

        /** Sets how long a node may take to reply before the client tries the next one. The default is two seconds. */
        public Builder timeout(Duration limit) {
            if (limit.toMillis() <= 0) {
                throw new IllegalArgumentException("the timeout must be at least 1 ms");
            }
            timeout = limit;
            return this;
        }

        /** Creates the client. The first request opens a connection. */
        public LockClient build() {
            RedisClient client = RedisClient.create();
            // This library limits each attempt, and makes the next one at another node.
            client.setOptions(options.autoReconnect(false).timeoutOptions(TimeoutOptions.create()).build());
            List<Node> all = uris.stream().map(uri -> Node.at(client, uri)).toList();
            return new LockClient(all, timeout, () -> client.shutdownAsync().join());
        }
    }
}
