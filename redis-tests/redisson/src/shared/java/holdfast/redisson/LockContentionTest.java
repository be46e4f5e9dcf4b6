package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;

/** RLock with waiting clients: they subscribe to a channel, and the release by another client wakes them. */
class LockContentionTest extends OnServer {
    private static final long HAND_OVER_LIMIT_MS = 500;

    private final String name = fresh("contended");
    private final String channel = "redisson_lock__channel:{" + name + "}";
    private final RLock lock = mine.getLock(name);
    private final RLock same = theirs.getLock(name);

    private void awaitListeners(long count) throws Exception {
        Time.until(count + " clients are subscribed", 5_000, () -> RawServer.listeners(channel) == count);
        // After its subscription a client tries once more to take the lock. Then it waits.
        Time.sleep(30);
    }

    @Test
    void release_wakes_the_waiting_client_at_once() throws Exception {
        for (int round = 0; round < 10; round++) {
            lock.lock(30, TimeUnit.SECONDS);
            OtherThread.Work<Long> waiter = OtherThread.start(() -> {
                same.lock(30, TimeUnit.SECONDS);
                long acquired = System.nanoTime();
                same.unlock();
                return acquired;
            });
            awaitListeners(1);
            assertFalse(waiter.done());
            long released = System.nanoTime();
            lock.unlock();
            long tookMs = (waiter.get() - released) / 1_000_000;
            assertTrue(tookMs < Time.limit(HAND_OVER_LIMIT_MS), "hand-over took " + tookMs + " ms");
        }
    }

    @Test
    void release_wakes_a_client_with_a_time_limit() throws Exception {
        lock.lock(30, TimeUnit.SECONDS);
        OtherThread.Work<Boolean> waiter = OtherThread.start(() -> same.tryLock(20_000, 5_000, TimeUnit.MILLISECONDS));
        awaitListeners(1);
        Time.Since release = Time.now();
        lock.unlock();
        assertTrue(waiter.get());
        assertTrue(release.ms() < Time.limit(HAND_OVER_LIMIT_MS), "hand-over took " + release.ms() + " ms");
        assertTrue(same.isHeldByThread(waiter.thread().threadId()));
    }

    @Test
    void force_unlock_wakes_a_waiting_client() throws Exception {
        lock.lock(30, TimeUnit.SECONDS);
        OtherThread.Work<Boolean> waiter = OtherThread.start(() -> same.tryLock(20, TimeUnit.SECONDS));
        awaitListeners(1);
        Time.Since release = Time.now();
        assertTrue(lock.forceUnlock());
        assertTrue(waiter.get());
        assertTrue(release.ms() < Time.limit(HAND_OVER_LIMIT_MS), "hand-over took " + release.ms() + " ms");
        same.forceUnlock();
    }

    @Test
    void release_of_an_inner_hold_wakes_no_client() throws Exception {
        lock.lock(30, TimeUnit.SECONDS);
        lock.lock(30, TimeUnit.SECONDS);
        OtherThread.Work<Boolean> waiter = OtherThread.start(() -> same.tryLock(20, TimeUnit.SECONDS));
        awaitListeners(1);
        lock.unlock();
        Time.sleep(200);
        assertFalse(waiter.done());
        lock.unlock();
        assertTrue(waiter.get());
        same.forceUnlock();
    }

    @Test
    void waiting_client_gets_the_lock_when_the_lease_expires() throws Exception {
        Time.Since start = Time.now();
        lock.lock(700, TimeUnit.MILLISECONDS);
        assertTrue(OtherThread.test(() -> same.tryLock(10, TimeUnit.SECONDS)));
        Time.assertBetween(690, Time.limit(1_500), start.ms(), "time until the waiting client got the lock");
        same.forceUnlock();
    }

    @Test
    void interrupted_waiting_thread_stops_and_the_holder_keeps_the_lock() throws Exception {
        lock.lock(30, TimeUnit.SECONDS);
        OtherThread.Work<Void> forever = OtherThread.begin(same::lockInterruptibly);
        OtherThread.Work<Boolean> limited = OtherThread.start(() -> same.tryLock(20, TimeUnit.SECONDS));
        awaitListeners(1);
        forever.thread().interrupt();
        limited.thread().interrupt();
        assertThrows(InterruptedException.class, forever::get);
        assertThrows(InterruptedException.class, limited::get);
        assertTrue(lock.isHeldByCurrentThread());
        lock.unlock();
        assertTrue(same.tryLock());
        same.unlock();
    }

    @Test
    void waiting_threads_of_one_client_share_a_subscription() throws Exception {
        lock.lock(30, TimeUnit.SECONDS);
        List<OtherThread.Work<Boolean>> waiters = new ArrayList<>();
        for (int i = 0; i < 4; i++) {
            waiters.add(OtherThread.start(() -> same.tryLock(800, TimeUnit.MILLISECONDS)));
        }
        awaitListeners(1);
        for (OtherThread.Work<Boolean> waiter : waiters) {
            assertFalse(waiter.get());
        }
        Time.until("no client is subscribed", 5_000, () -> RawServer.listeners(channel) == 0);
        lock.unlock();
    }

    @Test
    void many_threads_of_two_clients_hold_the_lock_one_at_a_time() throws Exception {
        Contest contest = new Contest(List.of(mine, theirs), 10, 200, 30_000);
        contest.run(client -> {
            RLock own = client.getLock(name);
            return new Contest.Guard(own::lock, own::unlock);
        });
        contest.assertNothingLost();
        Time.until("no lock channel left", 5_000, () -> RawServer.channels("redisson_lock*").isEmpty());
        assertFalse(lock.isLocked());
    }

    @Test
    void many_threads_with_try_lock_hold_the_lock_one_at_a_time() throws Exception {
        Contest contest = new Contest(List.of(mine, theirs), 5, 200, 30_000);
        contest.run(client -> {
            RLock own = client.getLock(name);
            return new Contest.Guard(() -> assertTrue(own.tryLock(30, 10, TimeUnit.SECONDS)), own::unlock);
        });
        contest.assertNothingLost();
    }

    @Test
    void release_wakes_only_the_client_that_waits_for_this_lock() throws Exception {
        int count = 20;
        List<OtherThread.Work<Boolean>> waiters = new ArrayList<>();
        for (int i = 0; i < count; i++) {
            mine.getLock(name + i).lock(30, TimeUnit.SECONDS);
            RLock wanted = theirs.getLock(name + i);
            waiters.add(OtherThread.start(() -> wanted.tryLock(20, TimeUnit.SECONDS)));
        }
        Time.until("all clients are waiting", 5_000, () -> RawServer.channels("redisson_lock*").size() == count);
        Time.sleep(50);
        for (int i = count - 1; i >= 0; i--) {
            assertFalse(waiters.get(i).done());
            mine.getLock(name + i).unlock();
            assertTrue(waiters.get(i).get(HAND_OVER_LIMIT_MS));
        }
    }

    @Test
    void lock_of_a_closed_client_is_free_after_its_lease() throws Exception {
        RedissonClient leaver = Clients.open(config -> { });
        leaver.getLock(name).lock(1_000, TimeUnit.MILLISECONDS);
        Time.Since start = Time.now();
        leaver.shutdown(0, 1, TimeUnit.SECONDS);
        assertTrue(lock.tryLock(10, TimeUnit.SECONDS));
        Time.assertBetween(900, Time.limit(2_500), start.ms(), "time until the lock was free");
        assertEquals(1, lock.getHoldCount());
        lock.unlock();
    }
}
