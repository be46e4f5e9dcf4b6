package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.stream.LongStream;
import org.junit.jupiter.api.Test;
import org.redisson.api.RFencedLock;
import org.redisson.api.RLock;

/**
 * Fenced locks, which give each holder a higher token, and locks that are not reentrant. The first token is 1 only if
 * no earlier test has sent LOCK to the server.
 */
class FencedLockTest extends OnServer {
    private final String name = fresh("fenced");
    private final RFencedLock lock = mine.getFencedLock(name);
    private final RFencedLock same = theirs.getFencedLock(name);

    @Test
    void every_holder_gets_the_next_token() {
        long first = lock.lockAndGetToken();
        assertEquals(first, lock.getToken());
        lock.unlock();
        assertEquals(first + 1, same.tryLockAndGetToken(1, 10, TimeUnit.SECONDS));
        assertNull(lock.tryLockAndGetToken(200, 10_000, TimeUnit.MILLISECONDS));
        assertEquals(first + 1, lock.getToken());
        same.unlock();
        lock.lock();
        assertEquals(first + 2, same.getToken());
        lock.unlock();
    }

    @Test
    void expiry_and_forced_release_do_not_reset_the_token() throws Exception {
        long first = lock.tryLockAndGetToken(1_000, 200, TimeUnit.MILLISECONDS);
        Time.sleep(250);
        assertEquals(first + 1, same.tryLockAndGetToken(1_000, 10_000, TimeUnit.MILLISECONDS));
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
        assertTrue(lock.forceUnlock());
        assertEquals(first + 2, lock.tryLockAndGetToken(1, 10, TimeUnit.SECONDS));
        lock.unlock();
    }

    @Test
    void waiting_client_gets_the_lock_with_its_token() throws Exception {
        long first = lock.lockAndGetToken();
        OtherThread.Work<Long> waiter = OtherThread.start(() -> same.tryLockAndGetToken(20, 10, TimeUnit.SECONDS));
        String channel = "redisson_lock__channel:{" + name + "}";
        Time.until("the waiter listens", 5_000, () -> RawServer.listeners(channel) == 1);
        Time.sleep(30);
        Time.Since release = Time.now();
        lock.unlock();
        assertEquals(first + 1, waiter.get());
        assertTrue(release.ms() < Time.limit(500), "hand-over took " + release.ms() + " ms");
    }

    @Test
    void tokens_increase_by_one_from_holder_to_holder() throws Exception {
        List<Long> tokens = Collections.synchronizedList(new ArrayList<>());
        Contest contest = new Contest(List.of(mine, theirs), 4, 200, 30_000);
        contest.run(client -> {
            RFencedLock own = client.getFencedLock(name);
            return new Contest.Guard(() -> tokens.add(own.lockAndGetToken()), own::unlock);
        });
        contest.assertNothingLost();
        assertEquals(LongStream.range(tokens.get(0), tokens.get(0) + 200).boxed().toList(), tokens);
    }

    @Test
    void lock_that_is_not_reentrant_refuses_its_holder() throws Exception {
        for (RLock own : List.of(mine.getNonReentrantLock(name + "n"), mine.getNonReentrantFairLock(name + "f"))) {
            own.lock();
            Throwable refusal = assertThrows(RuntimeException.class, own::lock);
            assertTrue(refusal instanceof IllegalMonitorStateException, refusal.toString());
            assertTrue(own.isHeldByCurrentThread());
            assertFalse(OtherThread.test(own::tryLock));
            own.unlock();
            assertFalse(own.isLocked());
        }
    }
}
