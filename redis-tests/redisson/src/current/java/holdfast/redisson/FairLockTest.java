package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.StringCodec;

/** Fair locks: waiting clients are in a queue on the server and get the lock in order of request. */
class FairLockTest extends OnServer {
    private final String name = fresh("fair");
    private final RLock lock = mine.getFairLock(name);
    private final RLock same = theirs.getFairLock(name);

    private int queued() {
        return mine.getList("redisson_lock_queue:{" + name + "}", StringCodec.INSTANCE).size();
    }

    private int deadlines() {
        return mine.getScoredSortedSet("redisson_lock_timeout:{" + name + "}", StringCodec.INSTANCE).size();
    }

    private void awaitQueued(int count) throws Exception {
        Time.until(count + " waiters queued", 5_000, () -> queued() == count);
        Time.sleep(30);
    }

    @Test
    void clients_get_the_lock_in_order_of_request() throws Exception {
        List<Integer> turns = Collections.synchronizedList(new ArrayList<>());
        List<OtherThread.Work<Void>> waiters = new ArrayList<>();
        lock.lock();
        for (int i = 0; i < 12; i++) {
            RLock own = (i % 2 == 0 ? mine : theirs).getFairLock(name);
            int number = i;
            waiters.add(OtherThread.begin(() -> {
                own.lock();
                turns.add(number);
                Time.sleep(5);
                own.unlock();
            }));
            awaitQueued(i + 1);
        }
        assertEquals(12, deadlines());
        lock.unlock();
        for (OtherThread.Work<Void> waiter : waiters) {
            waiter.get();
        }
        assertEquals(IntStream.range(0, 12).boxed().toList(), turns);
        assertEquals(0, queued());
        assertEquals(0, deadlines());
        assertFalse(lock.isLocked());
    }

    @Test
    void release_wakes_the_first_waiting_client_at_once() throws Exception {
        for (int round = 0; round < 5; round++) {
            lock.lock(30, TimeUnit.SECONDS);
            OtherThread.Work<Boolean> waiter = OtherThread.start(() -> same.tryLock(20, 10, TimeUnit.SECONDS));
            awaitQueued(1);
            Time.Since release = Time.now();
            lock.unlock();
            assertTrue(waiter.get());
            assertTrue(release.ms() < Time.limit(500), "hand-over took " + release.ms() + " ms");
            assertTrue(same.forceUnlock());
        }
    }

    @Test
    void client_that_times_out_leaves_the_queue() throws Exception {
        lock.lock();
        Time.Since start = Time.now();
        assertFalse(same.tryLock(300, TimeUnit.MILLISECONDS));
        Time.assertBetween(290, Time.limit(1_500), start.ms(), "time until tryLock returned");
        Time.until("queue empty", 2_000, () -> queued() == 0 && deadlines() == 0);
        lock.unlock();
        assertTrue(same.tryLock());
        same.unlock();
    }

    @Test
    void new_client_without_waiting_time_cannot_pass_the_queue() throws Exception {
        lock.lock(30, TimeUnit.SECONDS);
        Process child = Holder.start("fair", name, 30_000, 30_000);
        try {
            Holder.await(child, "asking");
            awaitQueued(1);
            child.destroyForcibly();
            child.waitFor();
            lock.unlock();
            assertFalse(lock.isLocked());
            // The killed client stays in the queue for some minutes. Until then the lock is free, but reserved for it.
            assertEquals(1, queued());
            assertFalse(same.tryLock());
        } finally {
            child.destroyForcibly();
        }
    }

    @Test
    void killed_waiting_client_is_skipped_after_its_timeout() throws Exception {
        RedissonClient hasty = Clients.open(config -> config.setFairLockWaitTimeout(1_000));
        RedissonClient doomed = Clients.open(config -> config.setFairLockWaitTimeout(1_000));
        try {
            // The place of a waiting client ends one wait timeout after the lease that it waits for.
            lock.lock(2, TimeUnit.SECONDS);
            OtherThread.begin(() -> doomed.getFairLock(name).lock());
            awaitQueued(1);
            doomed.shutdown(0, 1, TimeUnit.SECONDS);
            OtherThread.Work<Boolean> next = OtherThread.start(() -> hasty.getFairLock(name).tryLock(20, TimeUnit.SECONDS));
            awaitQueued(2);
            Time.Since release = Time.now();
            lock.unlock();
            assertTrue(next.get());
            assertTrue(release.ms() < Time.limit(6_000), "took " + release.ms() + " ms");
        } finally {
            doomed.shutdown(0, 1, TimeUnit.SECONDS);
            hasty.shutdown(0, 1, TimeUnit.SECONDS);
        }
    }

    @Test
    void holder_can_take_the_lock_again_before_waiting_clients() throws Exception {
        lock.lock();
        OtherThread.Work<Boolean> waiter = OtherThread.start(() -> same.tryLock(20, TimeUnit.SECONDS));
        awaitQueued(1);
        lock.lock();
        assertTrue(lock.tryLock());
        assertEquals(3, lock.getHoldCount());
        lock.unlock();
        lock.unlock();
        assertFalse(waiter.done());
        lock.unlock();
        assertTrue(waiter.get());
        same.forceUnlock();
    }

    @Test
    void other_client_cannot_release_and_the_lease_expires() throws Exception {
        lock.lock(400, TimeUnit.MILLISECONDS);
        Time.assertBetween(Time.remaining(200), 400, lock.remainTimeToLive(), "remaining lease");
        assertThrows(IllegalMonitorStateException.class, same::unlock);
        Time.sleep(450);
        assertFalse(same.isLocked());
        assertTrue(same.tryLock());
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
        same.unlock();
    }

    @Test
    void waiting_client_gets_the_lock_after_its_lease_expired() throws Exception {
        Time.Since start = Time.now();
        lock.lock(600, TimeUnit.MILLISECONDS);
        assertTrue(OtherThread.test(() -> same.tryLock(10, TimeUnit.SECONDS)));
        Time.assertBetween(590, Time.limit(2_000), start.ms(), "time until the waiting client got the lock");
        same.forceUnlock();
    }

    @Test
    void force_unlock_gives_the_lock_to_the_first_waiting_client() throws Exception {
        lock.lock();
        OtherThread.Work<Boolean> waiter = OtherThread.start(() -> same.tryLock(20, TimeUnit.SECONDS));
        awaitQueued(1);
        assertTrue(theirs.getFairLock(name).forceUnlock());
        assertTrue(waiter.get(1_000));
        assertTrue(same.forceUnlock());
        assertFalse(same.forceUnlock());
    }

    @Test
    void watchdog_renews_a_fair_lock() {
        RedissonClient watched = Clients.withWatchdog(1_000);
        try {
            RLock own = watched.getFairLock(name);
            own.lock();
            Time.sleep(2_500);
            assertTrue(own.isHeldByCurrentThread());
            assertFalse(same.tryLock());
            own.unlock();
            assertFalse(same.isLocked());
        } finally {
            watched.shutdown(0, 2, TimeUnit.SECONDS);
        }
    }

    @Test
    void many_threads_of_two_clients_hold_the_lock_one_at_a_time() throws Exception {
        Contest contest = new Contest(List.of(mine, theirs), 6, 240, 30_000);
        contest.run(client -> {
            RLock own = client.getFairLock(name);
            return new Contest.Guard(own::lock, own::unlock);
        });
        contest.assertNothingLost();
    }
}
