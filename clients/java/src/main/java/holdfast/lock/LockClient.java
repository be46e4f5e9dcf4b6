package holdfast.lock;

import io.lettuce.core.AbstractRedisClient;
import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SslOptions;
import io.lettuce.core.TimeoutOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.TrustManagerFactory;

/**
 * Takes locks on a holdfast server. It is thread-safe, and one is enough for a process: any number of holds and waits
 * share at most seven connections.
 *
 * <p>Each call takes its lock as a new owner, so threads exclude each other as processes do. Only {@link #getLock} is
 * reentrant. Elsewhere, a wait for a key that the thread holds fails with {@link LockException.Deadlock}.
 */
public final class LockClient implements AutoCloseable {
    private static final Duration DEFAULT_TIMEOUT = Duration.ofSeconds(2);

    private final Session session;
    private final Calls calls;
    private final String keyPrefix;
    private final Map<FencedLock.Slot, FencedLock.Entries> entered = new ConcurrentHashMap<>();

    private LockClient(Session session, String keyPrefix) {
        this.session = session;
        this.calls = new Calls(session);
        this.keyPrefix = keyPrefix;
    }

    /**
     * A client for the nodes in {@code urls}, which commas separate. A URL is
     * {@code [redis[s]://][USER:PASSWORD@]HOST[:PORT][/DB]}. One without a scheme or a login takes those of the first.
     * {@code unix://PATH} needs Netty's native transport. The first request opens a connection.
     */
    public static LockClient connect(String urls) {
        return builder(urls).build();
    }

    /** Like {@link #connect}, with further settings. */
    public static Builder builder(String urls) {
        // An invalid URL fails here, and not only in build().
        Urls.parse(urls);
        return new Builder(urls, null);
    }

    /** Like {@link #using(RedisClient)}, with further settings. */
    public static Builder builder(RedisClient client) {
        return new Builder(null, Objects.requireNonNull(client));
    }

    /** Like {@link #using(RedisClusterClient)}, with further settings. */
    public static Builder builder(RedisClusterClient client) {
        return new Builder(null, Objects.requireNonNull(client));
    }

    /** A client that opens its connections with yours, which has the URI of a server or of Sentinels. */
    public static LockClient using(RedisClient client) {
        return builder(client).build();
    }

    /** A client that opens its connections with yours. */
    public static LockClient using(RedisClusterClient client) {
        return builder(client).build();
    }

    /**
     * Runs {@code work} under the lock, and always releases it. An exception of the work passes through. A slow release
     * is only logged.
     *
     * @throws LockException.Lost if the work has returned, but the lock was lost before
     */
    public <T, E extends Exception> T withLock(String key, LockOptions options, LockedWork<T, E> work)
            throws E, InterruptedException {
        return withLock(List.of(key), options, work);
    }

    /** Like {@link #withLock(String, LockOptions, LockedWork)}, with all keys or none. */
    public <T, E extends Exception> T withLock(List<String> keys, LockOptions options, LockedWork<T, E> work)
            throws E, InterruptedException {
        Objects.requireNonNull(work);
        return Scopes.run(calls.acquire(target(keys, options), options, Request.Style.SCOPED, null), work);
    }

    /**
     * Like {@link #withLock(String, LockOptions, LockedWork)}, but skips the task and returns false if the lock is
     * busy. It makes one attempt, unless the options limit the wait.
     */
    public <E extends Exception> boolean runIfFree(String key, LockOptions options, LockedTask<E> task)
            throws E, InterruptedException {
        Objects.requireNonNull(task);
        Optional<Hold> granted = tryAcquire(List.of(key), options, Request.Style.SCOPED);
        return granted.isPresent() && Scopes.<Boolean, E>run(granted.get(), hold -> {
            task.run(hold);
            return true;
        });
    }

    /**
     * Holds the lock until the stage that {@code work} returns has completed, and always releases it. A cancellation or
     * a timeout of the result ends the wait; work that has begun keeps the lock until it ends. {@code work} is called
     * in a small pool, so it must not block.
     */
    public <T> CompletableFuture<T> withLockAsync(
            List<String> keys, LockOptions options, Function<Hold, ? extends CompletionStage<T>> work) {
        Objects.requireNonNull(work);
        return Scopes.runAsync(acquireAsync(keys, options), work);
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
        return calls.acquire(target(keys, options), options, Request.Style.HANDLE, null);
    }

    /** Empty if the lock is busy. It makes one attempt, unless the options limit the wait. */
    public Optional<Hold> tryAcquire(String key, LockOptions options) throws InterruptedException {
        return tryAcquire(List.of(key), options);
    }

    /** Like {@link #tryAcquire(String, LockOptions)}, with all keys or none. */
    public Optional<Hold> tryAcquire(List<String> keys, LockOptions options) throws InterruptedException {
        return tryAcquire(keys, options, Request.Style.HANDLE);
    }

    /**
     * Like {@link #acquire(List, LockOptions)}, without blocking. If you cancel this future, the owner leaves the
     * queue, and releases a lock that was granted meanwhile. Its actions run in a small pool, so give long work to your
     * own executor. Prefer {@link #withLockAsync}: a dependent stage that times out or is cancelled skips its action,
     * and then no code releases the hold.
     */
    public CompletableFuture<Hold> acquireAsync(List<String> keys, LockOptions options) {
        CompletableFuture<Hold> future = new CompletableFuture<>();
        calls.acquireAsync(target(keys, options), options, Moment.now(), future);
        return future;
    }

    /** The exclusive lock of {@code key} as a reentrant {@link java.util.concurrent.locks.Lock}. */
    public FencedLock getLock(String key) {
        return getLock(key, LockOptions.exclusive());
    }

    /** Like {@link #getLock(String)}, with another mode or lease. */
    public FencedLock getLock(String key, LockOptions options) {
        return getLock(List.of(key), options);
    }

    /** Like {@link #getLock(String, LockOptions)}, with all keys or none. It is reentrant for the same list. */
    public FencedLock getLock(List<String> keys, LockOptions options) {
        return new FencedLock(session, calls, entered, target(keys, options), options);
    }

    /** The shared and the exclusive lock of {@code key}. */
    public FencedReadWriteLock getReadWriteLock(String key) {
        return getReadWriteLock(key, LockOptions.shared());
    }

    /** Like {@link #getReadWriteLock(String)}, with options for both. {@link LockOptions#limit} limits the readers. */
    public FencedReadWriteLock getReadWriteLock(String key, LockOptions options) {
        LockOptions reading = options.mode.isEmpty() ? options.inMode(LockOptions.shared().mode) : options;
        return new FencedReadWriteLock(getLock(key, reading), getLock(key, options.inMode(List.of())));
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
        Objects.requireNonNull(name);
        return calls.acquire(target(List.of(key), options), options, Request.Style.CAMPAIGN, name);
    }

    /** Follows the election on {@code key}. */
    public LeaderObserver observe(String key) {
        return new LeaderObserver(session, keyPrefix.concat(key));
    }

    /** Who holds {@code key} now; empty if it is free. The user needs the right {@code +locks|get}. */
    public List<Holder> holders(String key) {
        return session.holders(keyPrefix.concat(key));
    }

    /**
     * Connects if necessary, and checks that a leader answers: for the start of a program, and for health checks.
     *
     * @return the node in use, as {@code HOST:PORT} for a client made from URLs
     * @throws LockException.Unavailable without an answer within {@code limit}
     */
    public String ping(Duration limit) {
        long millis = TimeUnit.MILLISECONDS.convert(limit);
        return session.ask(List.of("PING"), millis, pong -> session.nodes.current().toString());
    }

    /**
     * Shuts down gracefully. Waits and new requests fail with {@link LockException.Closed}, while the open holds are
     * renewed until they end. Then, at the limit, or at an interrupt, this {@linkplain #close closes} the client. A
     * request inside an open hold is still served, so that the work of that hold can finish.
     *
     * @return whether all holds had ended
     */
    public boolean drain(Duration limit) {
        return session.drain(TimeUnit.MILLISECONDS.convert(limit));
    }

    /**
     * Ends all waits and observers. Locks that are still held are lost: their work may still run, so they stay on the
     * server until they are released or their leases end. A client that was given to {@code using} stays open.
     */
    @Override
    public void close() {
        session.close();
    }

    private Optional<Hold> tryAcquire(List<String> keys, LockOptions options, Request.Style style)
            throws InterruptedException {
        LockOptions limited = options.waitMillis == LockOptions.UNLIMITED ? options.waitAtMost(Duration.ZERO) : options;
        try {
            return Optional.of(calls.acquire(target(keys, options), limited, style, null));
        } catch (LockException.Busy busy) {
            return Optional.empty();
        }
    }

    private Claim.Target target(List<String> keys, LockOptions options) {
        List<String> full = keyPrefix.isEmpty() ? keys : keys.stream().map(keyPrefix::concat).toList();
        return new Claim.Target(full, options.mode);
    }

    /** The settings that a URL cannot carry, or should not. */
    public static final class Builder {
        /** Null for a client of the user. */
        private final String urls;
        private final ClientOptions.Builder options = ClientOptions.builder();
        /** The client of the user, or null. */
        private final AbstractRedisClient given;
        private final List<LockListener> listeners = new ArrayList<>();
        private Duration timeout = DEFAULT_TIMEOUT;
        private String keyPrefix = "";
        private String password = "";
        private UnaryOperator<RedisURI> login = UnaryOperator.identity();
        private boolean hasTls;

        private Builder(String urls, AbstractRedisClient given) {
            this.urls = urls;
            this.given = given;
        }

        /** Logs in at all nodes. Without ACL, the user is {@code default}. */
        public Builder login(String user, String password) {
            requireUrls();
            login = uri -> RedisURI.builder(uri).withAuthentication(user, password).build();
            return this;
        }

        /** Sets the password of each URL that has none. A single word before the at sign is then the user. */
        public Builder password(String password) {
            requireUrls();
            this.password = Objects.requireNonNull(password);
            return this;
        }

        /** Turns TLS on for all nodes. Without this, {@code rediss://} trusts the certificates of the JVM. */
        public Builder ssl(SslOptions ssl) {
            requireUrls();
            options.sslOptions(ssl);
            hasTls = true;
            return this;
        }

        /** Like {@link #ssl(SslOptions)}, with the managers of, say, an SSL bundle. Null means the default. */
        public Builder ssl(KeyManagerFactory keys, TrustManagerFactory trust) {
            SslOptions.Builder ssl = SslOptions.builder();
            Optional.ofNullable(keys).ifPresent(ssl::keyManager);
            Optional.ofNullable(trust).ifPresent(ssl::trustManager);
            return ssl(ssl.build());
        }

        /** Puts {@code prefix} before each key. Clients with different prefixes do not exclude each other. */
        public Builder keyPrefix(String prefix) {
            keyPrefix = Objects.requireNonNull(prefix);
            return this;
        }

        /** Adds a listener. */
        public Builder listener(LockListener listener) {
            listeners.add(Objects.requireNonNull(listener));
            return this;
        }

        /** Sets how long a connection may be silent before the client replaces it. The default is two seconds. */
        public Builder timeout(Duration limit) {
            if (limit.toMillis() <= 0) {
                throw new IllegalArgumentException("the timeout must be at least 1 ms");
            }
            timeout = limit;
            return this;
        }

        /** Creates the client. The first request opens a connection. */
        public LockClient build() {
            List<RedisURI> uris = urls == null ? List.of() : Urls.parse(urls, password).stream().map(login).toList();
            uris.forEach(uri -> uri.setSsl(hasTls || uri.isSsl()));

            // This library limits each attempt, and makes the next one at another node.
            ClientOptions chosen = options.autoReconnect(false).timeoutOptions(TimeoutOptions.create()).build();
            Supplier<AbstractRedisClient> client = () -> given == null ? new OwnClient(chosen) : given;
            return new LockClient(new Session(client, uris, timeout, listeners), keyPrefix);
        }

        private void requireUrls() {
            if (given != null) {
                throw new IllegalStateException("set the login and TLS in the Redis client that you have given");
            }
        }
    }
}
