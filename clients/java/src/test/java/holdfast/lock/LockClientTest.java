package holdfast.lock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.lettuce.core.RedisClient;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;

/** What only Java has. HOLDFAST_URL names a server. redis-tests/libraries covers the rest. */
@EnabledIfEnvironmentVariable(named = "HOLDFAST_URL", matches = ".+")
@Timeout(120)
class LockClientTest {
    private static final String URL = System.getenv("HOLDFAST_URL");

    private final LockClient locks = LockClient.connect(URL);
    private final String key = "schlüssel:" + Claim.randomWord();

    @AfterEach
    void close() {
        locks.close();
    }

    @Test
    void lockViewIsReentrantForItsThread() {
        FencedLock lock = locks.getLock(key);
        lock.lock();
        long token = lock.token();
        assertTrue(locks.getLock(key).tryLock());
        assertEquals(2, lock.getHoldCount());
        lock.unlock();
        assertEquals(token, lock.token());
        assertFalse(isFreeForAnotherThread(lock));
        lock.unlock();
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
        assertTrue(isFreeForAnotherThread(lock));
    }

    @Test
    void lostLockViewThrowsUntilItsThreadHasLeft() throws Exception {
        FencedLock lock = locks.getLock(key, LockOptions.exclusive().ttl(Duration.ofSeconds(6)));
        try (RedisClient redis = RedisClient.create(URL)) {
            var commands = redis.connect().sync();
            lock.lock();
            assertEquals(1, commands.del(key));
        }
        lock.hold().lost().toCompletableFuture().get();
        assertThrows(LockException.Lost.class, lock::lock);
        assertThrows(LockException.Lost.class, lock::token);
        assertThrows(LockException.Lost.class, lock::unlock);
        assertTrue(lock.tryLock());
    }

    @Test
    void interruptStopsOnlyInterruptibleCalls() {
        FencedLock lock = locks.getLock(key);
        Thread.currentThread().interrupt();
        lock.lock();
        lock.unlock();
        assertThrows(InterruptedException.class, lock::lockInterruptibly);
        assertTrue(isFreeForAnotherThread(lock));
    }

    @Test
    void shortWaitGetsAFreeLockOnANewConnection() throws Exception {
        assertTrue(locks.getLock(key).tryLock(1, TimeUnit.MILLISECONDS));
    }

    @Test
    void holdsOfOneThreadNest() throws Exception {
        try (Hold outer = locks.acquire(key); Hold inner = locks.acquire(key + ":inner")) {
            assertTrue(inner.owner().startsWith(outer.owner() + "~~"));
            assertThrows(LockException.Deadlock.class, () -> locks.acquire(key));
            LockOptions unrelated = LockOptions.exclusive().independent().waitAtMost(Duration.ofMillis(1));
            assertThrows(LockException.Busy.class, () -> locks.acquire(key, unrelated));
        }
        assertFalse(locks.acquire(key).owner().contains("~~"));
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
        assertThrows(LockException.Lost.class, hold::close);
        try (LockClient other = LockClient.connect(URL)) {
            assertFalse(other.getLock(key).tryLock());
        }
    }

    @Test
    void badUrlIsRefusedWithoutItsPassword() {
        for (String urls : List.of("", "a,", "http://:secret@a", "redis://:secret @a", "a/1,b/2")) {
            var error = assertThrows(IllegalArgumentException.class, () -> LockClient.connect(urls), urls);
            assertFalse(error.getMessage().contains("secret"));
        }
    }

    private static boolean isFreeForAnotherThread(FencedLock lock) {
        return CompletableFuture.supplyAsync(lock::tryLock, task -> new Thread(task).start()).join();
    }
}
