package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.redisson.api.RLock;

/** Redisson's clients and clients that send LOCK share one lock. */
class LockCommandTest extends OnServer {
    private static final long HAND_OVER_LIMIT_MS = 500;

    private final String name = fresh("orders");
    private final RLock lock = mine.getLock(name);

    @BeforeEach
    void needs_the_command() throws Exception {
        assumeTrue(((List<?>) RawServer.ask("COMMAND", "INFO", "LOCK")).get(0) != null, "only holdfast has LOCK");
    }

    /** Waits for the lock as a client should: in a loop. */
    private static Object take(String name, String owner) throws Exception {
        Object token = null;
        while (token == null) {
            token = RawServer.ask("LOCK", name, owner, "PX", "30000", "BLOCK", "1000");
        }
        return token;
    }

    @Test
    void each_refuses_a_lock_that_the_other_holds() throws Exception {
        assertTrue(lock.tryLock());
        assertNull(RawServer.ask("LOCK", name, "python", "PX", "30000"));
        assertEquals(0L, RawServer.ask("UNLOCK", name, "python"));
        lock.unlock();
        assertNotNull(RawServer.ask("LOCK", name, "python", "PX", "30000"));
        assertFalse(lock.tryLock());
        assertFalse(mine.getReadWriteLock(name).readLock().tryLock());
        assertFalse(mine.getReadWriteLock(name).writeLock().tryLock());
        assertEquals(1L, RawServer.ask("UNLOCK", name, "python"));
        assertTrue(lock.tryLock());
        lock.unlock();
    }

    @Test
    void redisson_wakes_a_client_that_waits_in_lock() throws Exception {
        lock.lock();
        OtherThread.Work<Object> waiter = OtherThread.start(() -> take(name, "python"));
        Time.sleep(200);
        assertFalse(waiter.done());
        Time.Since release = Time.now();
        lock.unlock();
        waiter.get();
        assertTrue(release.ms() < Time.limit(HAND_OVER_LIMIT_MS), "hand-over took " + release.ms() + " ms");
    }

    @Test
    void unlock_and_expiry_wake_a_client_of_redisson() throws Exception {
        for (RLock each : List.of(lock, mine.getFairLock(name), mine.getReadWriteLock(name).writeLock())) {
            for (boolean expires : new boolean[] {false, true}) {
                // It waits because for up to 20 ms after a release the lock is reserved for clients of Redisson.
                assertNotNull(RawServer.ask("LOCK", name, "python", "PX", "30000", "BLOCK", "1000"));
                OtherThread.Work<Boolean> waiter = OtherThread.start(() -> {
                    boolean held = each.tryLock(20, 5, TimeUnit.SECONDS);
                    each.unlock();
                    return held;
                });
                Time.until("the waiter listens", 5_000, () -> !RawServer.channels("redisson_*" + name + "*").isEmpty());
                Time.sleep(50);
                Time.Since release = Time.now();
                RawServer.ask(expires ? new String[] {"PEXPIRE", name, "1"} : new String[] {"UNLOCK", name, "python"});
                assertTrue(waiter.get());
                assertTrue(release.ms() < Time.limit(HAND_OVER_LIMIT_MS), "hand-over took " + release.ms() + " ms");
            }
        }
    }

    @Test
    void both_together_lose_no_addition_and_each_gets_a_third_of_the_grants() throws Exception {
        // Each grant while all threads still want the lock: true for Redisson.
        List<Boolean> grants = Collections.synchronizedList(new ArrayList<>());
        Contest contest = new Contest(List.of(mine, theirs), 4, 400, 60_000);
        contest.run(client -> {
            if (client == mine) {
                RLock own = client.getLock(name);
                return new Contest.Guard(() -> {
                    own.lock();
                    grants.add(true);
                }, own::unlock);
            }
            String owner = UUID.randomUUID().toString();
            return new Contest.Guard(() -> {
                take(name, owner);
                grants.add(false);
            }, () -> RawServer.ask("UNLOCK", name, owner));
        });
        contest.assertNothingLost();
        long redisson = grants.subList(0, 200).stream().filter(each -> each).count();
        Time.assertBetween(67, 133, redisson, "the number of grants to Redisson among the first 200");
    }
}
