package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.redisson.api.RLock;
import org.redisson.client.codec.StringCodec;

/** RLock with one holder and one other client, without waiting clients. */
class ReentrantLockTest extends OnServer {
    private static final int CLOCK_SLACK_MS = 10;

    private final String name = fresh("lock");
    private final RLock lock = mine.getLock(name);
    private final RLock same = theirs.getLock(name);

    @Test
    void released_lock_is_free_for_other_clients() throws Exception {
        lock.lock();
        assertTrue(lock.isLocked());
        assertTrue(same.isLocked());
        assertFalse(same.tryLock());
        lock.unlock();
        assertFalse(same.isLocked());
        assertEquals(0, mine.getKeys().countExists(name));
        assertTrue(same.tryLock());
        same.unlock();
    }

    @Test
    void every_hold_must_be_released() {
        for (int holds = 1; holds <= 3; holds++) {
            lock.lock();
            assertEquals(holds, lock.getHoldCount());
        }
        assertTrue(lock.tryLock());
        for (int holds = 4; holds >= 1; holds--) {
            assertEquals(holds, lock.getHoldCount());
            assertFalse(same.tryLock());
            lock.unlock();
        }
        assertEquals(0, lock.getHoldCount());
        assertTrue(same.tryLock());
        same.unlock();
    }

    @Test
    void lock_is_a_hash_with_the_owner_and_its_hold_count() throws Exception {
        lock.lock();
        lock.lock();
        Map<String, String> stored = mine.<String, String>getMap(name, StringCodec.INSTANCE).readAllMap();
        assertEquals(1, stored.size(), stored.toString());
        String owner = stored.keySet().iterator().next();
        assertTrue(owner.endsWith(":" + Thread.currentThread().threadId()), owner);
        assertEquals("2", stored.get(owner));
        lock.unlock();
        lock.unlock();
    }

    @Test
    void taking_the_lock_again_restarts_the_lease() {
        lock.lock(2, TimeUnit.SECONDS);
        lock.lock(20, TimeUnit.SECONDS);
        Time.assertBetween(Time.remaining(19_000), 20_000, lock.remainTimeToLive(), "remaining lease");
        lock.unlock();
        Time.assertBetween(Time.remaining(19_000), 20_000, lock.remainTimeToLive(), "lease after the inner unlock");
        lock.unlock();
        assertFalse(lock.isLocked());
    }

    @Test
    void another_thread_cannot_release() throws Exception {
        lock.lock();
        OtherThread.run(() -> {
            assertFalse(lock.isHeldByCurrentThread());
            assertThrows(IllegalMonitorStateException.class, lock::unlock);
        });
        assertTrue(lock.isHeldByCurrentThread());
        lock.unlock();
    }

    @Test
    void another_client_cannot_release_even_with_the_same_thread() {
        lock.lock();
        assertFalse(same.isHeldByCurrentThread());
        assertThrows(IllegalMonitorStateException.class, same::unlock);
        assertTrue(lock.isLocked());
        lock.unlock();
    }

    @Test
    void releasing_a_free_lock_is_an_error() {
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
        lock.lock();
        lock.unlock();
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
    }

    @Test
    void thread_id_identifies_the_holder() throws Exception {
        lock.lock();
        long owner = Thread.currentThread().threadId();
        assertTrue(lock.isHeldByThread(owner));
        assertFalse(lock.isHeldByThread(owner + 100_000));
        assertFalse(same.isHeldByThread(owner));
        assertEquals(0, OtherThread.call(lock::getHoldCount));
        lock.unlock();
        assertFalse(lock.isHeldByThread(owner));
    }

    @Test
    void try_lock_without_a_timeout_returns_at_once() throws Exception {
        lock.lock();
        Time.Since start = Time.now();
        assertFalse(same.tryLock());
        assertFalse(same.tryLock(0, TimeUnit.MILLISECONDS));
        assertTrue(start.ms() < Time.limit(500), "took " + start.ms() + " ms");
        lock.unlock();
    }

    @Test
    void try_lock_returns_after_its_timeout() throws Exception {
        lock.lock();
        Time.Since start = Time.now();
        assertFalse(same.tryLock(400, 10_000, TimeUnit.MILLISECONDS));
        Time.assertBetween(390, Time.limit(1500), start.ms(), "time until tryLock returned");
        assertTrue(lock.isHeldByCurrentThread());
        lock.unlock();
    }

    @Test
    void remaining_lease_is_exact_to_the_millisecond() {
        for (long leaseMs : new long[] {1_000, 5_000, 60_000, 86_400_000}) {
            Time.Since start = Time.now();
            lock.lock(leaseMs, TimeUnit.MILLISECONDS);
            long remainingMs = lock.remainTimeToLive();
            Time.assertBetween(leaseMs - start.ms() - CLOCK_SLACK_MS, leaseMs, remainingMs, "lease of " + leaseMs);
            lock.unlock();
        }
    }

    @Test
    void remaining_lease_decreases_with_time() {
        lock.lock(5, TimeUnit.SECONDS);
        Time.Since start = Time.now();
        long beforeMs = lock.remainTimeToLive();
        Time.sleep(300);
        long fellMs = beforeMs - lock.remainTimeToLive();
        Time.assertBetween(300 - CLOCK_SLACK_MS, start.ms() + CLOCK_SLACK_MS, fellMs, "decrease of the remaining lease");
        lock.unlock();
    }

    @Test
    void default_lease_is_thirty_seconds() {
        assertEquals(-2, lock.remainTimeToLive());
        lock.lock();
        Time.assertBetween(Time.remaining(28_000), 30_000, lock.remainTimeToLive(), "default lease");
        lock.unlock();
        assertEquals(-2, lock.remainTimeToLive());
    }

    @Test
    void lock_is_free_after_its_lease_and_a_late_release_is_refused() throws Exception {
        lock.lock(300, TimeUnit.MILLISECONDS);
        assertTrue(same.isLocked());
        Time.sleep(350);
        assertFalse(same.isLocked());
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
    }

    @Test
    void late_release_does_not_affect_the_next_holder() throws Exception {
        assertTrue(lock.tryLock(0, 200, TimeUnit.MILLISECONDS));
        Time.sleep(250);
        assertTrue(same.tryLock(0, 10_000, TimeUnit.MILLISECONDS));
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
        assertTrue(same.isHeldByCurrentThread());
        same.unlock();
    }

    @Test
    void force_unlock_releases_the_lock_of_any_holder() {
        lock.lock();
        lock.lock();
        assertTrue(same.forceUnlock());
        assertFalse(lock.isLocked());
        assertFalse(same.forceUnlock());
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
    }

    @Test
    void asynchronous_calls_use_the_given_thread_id() throws Exception {
        lock.lockAsync(77).get(5, TimeUnit.SECONDS);
        assertTrue(lock.isHeldByThread(77));
        assertFalse(lock.tryLockAsync(78).get(5, TimeUnit.SECONDS));
        assertTrue(lock.tryLockAsync(77).get(5, TimeUnit.SECONDS));
        OtherThread.run(() -> lock.unlockAsync(77).get(5, TimeUnit.SECONDS));
        assertTrue(lock.isLocked());
        lock.unlockAsync(77).get(5, TimeUnit.SECONDS);
        assertFalse(lock.isLocked());
    }

    @Test
    void names_can_contain_any_characters() {
        List<RLock> held = new ArrayList<>();
        String[] names = {"a b", "замок", "{tag}rest", "x:y:z", "a*b?[c]", "\u0000\r\n", "n".repeat(5_000), "%s%n"};
        for (String each : names) {
            RLock own = mine.getLock(each);
            own.lock();
            held.add(own);
        }
        for (String each : names) {
            assertFalse(theirs.getLock(each).tryLock(), each);
        }
        held.forEach(RLock::unlock);
        assertEquals(0, mine.getKeys().countExists(names));
    }

    @Test
    void hundred_locks_can_be_held_at_once() {
        List<RLock> held = new ArrayList<>();
        for (int i = 0; i < 100; i++) {
            RLock own = mine.getLock(name + ":" + i);
            assertTrue(own.tryLock());
            held.add(own);
        }
        for (RLock own : held) {
            assertTrue(own.isHeldByCurrentThread());
            own.unlock();
            assertFalse(own.isLocked());
        }
    }
}
