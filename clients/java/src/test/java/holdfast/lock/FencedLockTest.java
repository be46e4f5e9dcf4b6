package holdfast.lock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.Lock;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;

@EnabledIfEnvironmentVariable(named = "HOLDFAST_BIN", matches = ".+")
class FencedLockTest extends WithServer {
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
        lock.lock();
        delete();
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
    void threadThatSkipsTheUnlockOfALostLockCanLockAgain() {
        FencedLock lock = locks.getLock(key);
        lock.lock();
        long token = lock.token();
        assertTrue(lock.isHeldByCurrentThread());
        assertFalse(inThread(lock::isHeldByCurrentThread).join());
        assertTrue(inThread(lock::isLocked).join());
        delete();
        lock.hold().markLost(LossReason.FENCED);
        assertFalse(lock.isLocked() && lock.isHeldByCurrentThread());
        lock.lock();
        assertTrue(lock.token() > token);
        assertEquals(1, lock.getHoldCount());
    }

    @Test
    void fixedLeaseEndsWithoutAnUnlock() throws Exception {
        FencedLock lock = locks.getLock(key);
        lock.lock(1, TimeUnit.SECONDS);
        waitUntil(() -> locks.holders(key).isEmpty());
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
        assertTrue(lock.tryLock(0, 10, TimeUnit.MINUTES));
        assertTrue(locks.holders(key).get(0).left().orElseThrow().toMinutes() >= 8);
    }

    @Test
    void writerReadsAndKeepsTheKeyUntilItHasLeftBothLocks() {
        FencedReadWriteLock lock = locks.getReadWriteLock(key);
        lock.writeLock().lock();
        lock.readLock().lock();
        lock.readLock().unlock();
        assertTrue(lock.readLock().tryLock());
        assertEquals(lock.writeLock().token(), lock.readLock().token());
        lock.writeLock().unlock();
        assertFalse(lock.writeLock().isHeldByCurrentThread());
        assertFalse(isFreeForAnotherThread(lock.writeLock()));
        lock.readLock().unlock();
        assertTrue(isFreeForAnotherThread(lock.writeLock()));
    }

    @Test
    void readersShareAndCannotWrite() {
        FencedReadWriteLock lock = locks.getReadWriteLock(key);
        lock.readLock().lock();
        lock.readLock().lock();
        assertEquals(1, locks.holders(key).size());
        assertTrue(isFreeForAnotherThread(lock.readLock()));
        assertFalse(lock.writeLock().tryLock());
        assertThrows(LockException.Deadlock.class, lock.writeLock()::lock);
    }

    @Test
    void threadsOfSeveralClientsExcludeEachOther() {
        List<LockClient> clients = List.of(locks, server.client(), server.client());
        AtomicInteger counter = new AtomicInteger();
        IntStream.range(0, 300).mapToObj(number -> inThread(() -> {
            Lock lock = clients.get(number % clients.size()).getLock(List.of(key, "other"), EXCLUSIVE);
            lock.lock();
            int seen = counter.get();
            Thread.yield();
            counter.set(seen + 1);
            lock.unlock();
            return seen;
        })).toList().forEach(CompletableFuture::join);
        assertEquals(300, counter.get());
    }
}
