package holdfast.lock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;
import io.lettuce.core.resource.ClientResources;
import io.lettuce.core.resource.NettyCustomizer;
import io.netty.channel.Channel;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;

@EnabledIfEnvironmentVariable(named = "HOLDFAST_BIN", matches = ".+")
class LockClientTest extends WithServer {
    @Test
    void holdsOfOneThreadNest() throws Exception {
        try (Hold outer = locks.acquire(key); Hold inner = locks.acquire(key + ":inner")) {
            assertTrue(inner.owner().startsWith(outer.owner() + "~~"));
            assertThrows(LockException.Deadlock.class, () -> locks.acquire(key, EXCLUSIVE.inside(outer)));
            LockOptions unrelated = LockOptions.exclusive().independent().waitAtMost(Duration.ofMillis(1));
            assertThrows(LockException.Busy.class, () -> locks.acquire(key, unrelated));
        }
        assertFalse(locks.acquire(key).owner().contains("~~"));
    }

    @Test
    void ownerIsSharedOnlyInItsThreadAndForKeysThatItDoesNotUse() throws Exception {
        try (Hold first = locks.acquire(key)) {
            LockOptions same = EXCLUSIVE.sameOwnerAs(first);
            assertTrue(locks.tryAcquire(key, same).isEmpty());
            for (int round = 0; round < 2; round++) {
                assertEquals(first.owner(), locks.withLock(key + 2, same, Hold::owner));
            }
            locks.acquire(key + 2, same.holdAtLeast(Duration.ofMinutes(10))).close();
            assertTrue(locks.tryAcquire(key + 2, same).isEmpty());
            assertNotEquals(first.owner(), locks.acquireAsync(List.of(key + 3), same).join().owner());
            assertNotEquals(first.owner(), server.client().acquire(key + 4, same).owner());
            assertNotEquals(first.owner(), inThread(() -> ownerOf(key + 5, same)).join());
        }
    }

    @Test
    void oneOfTwoOwnersThatWaitForEachOtherIsRefusedAgainAndAgain() throws Exception {
        CompletableFuture<Hold> theirs = new CompletableFuture<>();
        Hold ours = locks.acquire(key);
        CompletableFuture<String> other = inThread(() -> {
            FencedLock lock = locks.getLock(key + 2);
            lock.lock();
            theirs.complete(lock.hold());
            return ownerOf(key, EXCLUSIVE.sameOwnerAs(lock.hold()));
        });
        theirs.join();
        waitUntil(this::hasWaiter);
        for (int round = 0; round < 2; round++) {
            assertThrows(LockException.Deadlock.class, () -> locks.acquire(key + 2, EXCLUSIVE.sameOwnerAs(ours)));
        }
        ours.close();
        assertEquals(theirs.join().owner(), other.join());
    }

    private String ownerOf(String name, LockOptions options) {
        FencedLock lock = locks.getLock(name, options);
        lock.lock();
        return lock.hold().owner();
    }

    private boolean hasWaiter() {
        RedisClient redis = RedisClient.create(server.url());
        try {
            return !redis.connect().sync().pubsubChannels().isEmpty();
        } finally {
            redis.shutdown();
        }
    }

    @Test
    void closeEndsWaitsAndObserversAndLeavesHoldsOnTheServer() throws Exception {
        LeaderObserver observer = locks.observe(key + ":election");
        assertEquals(Optional.empty(), observer.next());
        Hold hold = locks.acquire(key, LockOptions.exclusive().ttl(Duration.ofMinutes(10)));
        CompletableFuture<Hold> waiter = locks.acquireAsync(List.of(key), LockOptions.exclusive());
        locks.close();
        assertInstanceOf(LockException.Closed.class, assertThrows(ExecutionException.class, waiter::get).getCause());
        assertThrows(LockException.Closed.class, observer::next);
        assertThrows(LockException.Closed.class, () -> locks.acquire(key));
        FencedLock ofOther = server.client().getLock(key);
        assertFalse(ofOther.tryLock());
        assertEquals(LossReason.CLOSED, assertThrows(LockException.Lost.class, hold::close).reason());
        assertTrue(ofOther.tryLock());
    }

    @Test
    void threadWaitsForItsHoldThatAnotherThreadReleases() throws Exception {
        Executor worker = CompletableFuture.delayedExecutor(20, TimeUnit.MILLISECONDS);
        Hold first = locks.acquire(key);
        worker.execute(first::close);
        assertTrue(locks.acquire(key).token() > first.token());
    }

    @Test
    void scopedCallPassesTheErrorsOfItsWork() {
        assertThrows(LockException.Deadlock.class, () -> locks.withLock(key, EXCLUSIVE, hold -> locks.acquire(key)));
        assertThrows(LockException.Busy.class, () -> locks.runIfFree(key, EXCLUSIVE, hold -> {
            throw new LockException.Busy(List.of("inner"));
        }));
        var error = assertThrows(IOException.class, () -> locks.withLock(key, EXCLUSIVE, hold -> {
            hold.markLost(LossReason.FENCED);
            throw new IOException();
        }));
        assertInstanceOf(LockException.Lost.class, error.getSuppressed()[0]);
        assertEquals(List.of(), locks.holders(key));
    }

    @Test
    void asynchronousScopeReleasesAfterTimeoutsAndErrors() throws Exception {
        CompletableFuture<Hold> begun = new CompletableFuture<>();
        CompletableFuture<String> work = new CompletableFuture<>();
        var running = locks.withLockAsync(List.of(key), EXCLUSIVE, hold -> begun.complete(hold) ? work : null);
        Hold hold = begun.get();
        var waiting = locks.withLockAsync(List.of(key), EXCLUSIVE, never -> new CompletableFuture<>());
        assertThrows(ExecutionException.class, waiting.orTimeout(50, TimeUnit.MILLISECONDS)::get);
        running.cancel(true);
        assertEquals(hold.owner(), locks.holders(key).get(0).owner());
        work.complete("late");
        var broken = locks.<String>withLockAsync(List.of(key), EXCLUSIVE, _ -> null);
        assertInstanceOf(NullPointerException.class, assertThrows(ExecutionException.class, broken::get).getCause());
        assertEquals(List.of(), locks.holders(key));
    }

    @Test
    void abandonedLocksAreLoggedAndKept() throws Exception {
        LockOptions brief = EXCLUSIVE.ttl(Duration.ofSeconds(6));
        locks.acquire(key, brief);
        assertTrue(inThread(locks.getLock("of a thread", brief)::tryLock).join());
        System.gc();
        waitUntil(() -> hasLogged("was dropped") && hasLogged("has ended"));
        assertEquals(1, locks.holders(key).size());
    }

    @Test
    void failingListenerAffectsNoLockAndNoOtherListener() throws Exception {
        List<Thread> releasing = new ArrayList<>();
        LockListener failing = new LockListener() {
            @Override
            public void onEvent(LockEvent event) {
                throw new IllegalStateException();
            }

            @Override
            public void beforeRelease(Hold hold) {
                releasing.add(Thread.currentThread());
                throw new IllegalStateException();
            }
        };
        try (LockClient client = LockClient.builder(server.url()).listener(failing).listener(events::add).build()) {
            client.acquire(key, EXCLUSIVE.named("pay")).close();
        }
        assertEquals(List.of(Thread.currentThread()), releasing);
        assertEquals("pay", events.take().name());
        assertEquals(LockEvent.Kind.RELEASED, events.take().kind());
        assertTrue(hasLogged("listener"));
    }

    @Test
    void requestWithoutTimeoutOutlastsASlowStart() throws Exception {
        AtomicInteger attempts = new AtomicInteger();
        // The thread of Netty stalls in the first handshakes, as it does while a busy JVM loads classes.
        NettyCustomizer stalls = new NettyCustomizer() {
            @Override
            public void afterChannelInitialized(Channel channel) {
                if (attempts.incrementAndGet() <= 2) {
                    Executor later = CompletableFuture.delayedExecutor(1500, TimeUnit.MILLISECONDS);
                    channel.eventLoop().execute(() -> CompletableFuture.runAsync(() -> {}, later).join());
                }
            }
        };
        ClientResources resources = ClientResources.builder().nettyCustomizer(stalls).build();
        RedisURI uri = RedisURI.create(server.url());
        uri.setTimeout(Duration.ofMillis(500));
        RedisClient redis = RedisClient.create(resources, uri);

        try (LockClient slow = LockClient.using(redis)) {
            slow.acquire(key).close();
            assertTrue(attempts.get() > 2);
        } finally {
            redis.shutdown();
            resources.shutdown();
        }
    }

    @Test
    void internalErrorFailsEachCallWithItsCause() {
        for (boolean isInLoop : List.of(false, true)) {
            RedisClient unfit = new RedisClient() {
                @Override
                public StatefulRedisConnection<String, String> connect() {
                    if (isInLoop) {
                        return connect(RedisURI.create(server.url()));
                    }
                    throw new NoSuchMethodError();
                }

                @Override
                public StatefulRedisPubSubConnection<String, String> connectPubSub() {
                    return null;
                }
            };
            locks.getLock(key).lock();
            try (LockClient client = LockClient.using(unfit)) {
                var error = assertThrows(LockException.class, () -> client.acquire(key));
                assertEquals(LockException.class, error.getClass());
                assertEquals(isInLoop, error.getCause() instanceof NullPointerException);
            }
            unfit.shutdown();
        }
    }
}
