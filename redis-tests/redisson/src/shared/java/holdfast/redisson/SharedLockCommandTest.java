package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;

/** Redisson's RReadWriteLock and clients that send LOCK, with or without SHARED, use one key. */
class SharedLockCommandTest extends OnServer {
    /** Longer than a test may take. So a waiter of Redisson continues only if it gets a message. */
    private static final String LONG_MS = "600000";
    private static final long WATCHDOG_MS = 1_500;

    private final String name = fresh("prices");
    private final RLock reader = mine.getReadWriteLock(name).readLock();
    private final RLock writer = theirs.getReadWriteLock(name).writeLock();

    @BeforeEach
    void needs_the_command() throws Exception {
        assumeTrue(((List<?>) RawServer.ask("COMMAND", "INFO", "LOCK")).get(0) != null, "only holdfast has LOCK");
    }

    private static Object lock(String key, String owner, String leaseMs, String... options) throws Exception {
        List<String> request = new ArrayList<>(List.of("LOCK", key, owner, "PX", leaseMs));
        request.addAll(List.of(options));
        return RawServer.ask(request.toArray(String[]::new));
    }

    private Object share(String owner) throws Exception {
        return lock(name, owner, LONG_MS, "SHARED");
    }

    /** Waits for the lock as a client should: in a loop. */
    private Object take(String owner, String... mode) throws Exception {
        List<String> options = new ArrayList<>(List.of("BLOCK", "1000"));
        options.addAll(List.of(mode));
        Object token = null;
        while (token == null) {
            token = lock(name, owner, LONG_MS, options.toArray(String[]::new));
        }
        return token;
    }

    private OtherThread.Work<Object> startWaiting(String owner, String... mode) throws Exception {
        OtherThread.Work<Object> waiter = OtherThread.start(() -> take(owner, mode));
        Time.until("the waiter is in the queue", 5_000,
                () -> RawServer.ask("LOCKS", "GET", name).toString().contains(owner));
        assertFalse(waiter.done());
        return waiter;
    }

    private OtherThread.Work<Void> startWaiting(RLock lock) throws Exception {
        String channels = "redisson_*" + name + "*";
        Time.until("no earlier waiter listens", 5_000, () -> RawServer.channels(channels).isEmpty());
        OtherThread.Work<Void> waiter = OtherThread.begin(() -> {
            lock.lock();
            lock.unlock();
        });
        Time.until("the waiter listens", 5_000, () -> !RawServer.channels(channels).isEmpty());
        // Lets it make the attempt that follows its subscription.
        Time.sleep(200);
        assertFalse(waiter.done());
        return waiter;
    }

    /** Checks a hold of `python` that has a long lease, without renewing it first. */
    private void assertUnharmed(String key, Object token) throws Exception {
        List<?> keys = (List<?>) RawServer.ask("KEYS", "*python:rwlock_timeout:1");
        assertEquals(1, keys.size());
        for (Object each : List.of(key, keys.get(0))) {
            Time.assertBetween(500_000, 600_000, (Long) RawServer.ask("PTTL", (String) each), "the TTL of " + each);
        }
        assertFalse(theirs.getReadWriteLock(key).writeLock().tryLock());
        assertEquals(token, lock(key, "python", LONG_MS, "XX", "SHARED"));
    }

    @Test
    void a_reader_of_redisson_joins_a_shared_lock_and_outlasts_it() throws Exception {
        assertNotNull(share("python"));
        assertTrue(reader.isLocked());
        assertTrue(reader.tryLock(0, 20, TimeUnit.SECONDS));
        assertEquals(1L, RawServer.ask("UNLOCK", name, "python"));
        assertTrue(reader.isHeldByCurrentThread());
        Time.assertBetween(1, 20_000, reader.remainTimeToLive(), "the TTL of the lock");
        assertFalse(writer.tryLock());
        assertNull(lock(name, "go", LONG_MS));
        reader.unlock();
        assertEquals(0L, RawServer.ask("EXISTS", name));
    }

    @Test
    void a_shared_lock_joins_a_reader_of_redisson_and_outlasts_it() throws Exception {
        // Redisson adds no braces to a name that has some.
        for (String key : List.of(name, "{shop}:" + name)) {
            RLock own = mine.getReadWriteLock(key).readLock();
            assertTrue(own.tryLock(0, 20, TimeUnit.SECONDS));
            assertTrue(own.tryLock(0, 20, TimeUnit.SECONDS));
            Object token = lock(key, "python", LONG_MS, "SHARED");
            assertNotNull(token);
            own.unlock();
            assertUnharmed(key, token);
            own.unlock();
            assertUnharmed(key, token);
            assertEquals(1L, RawServer.ask("UNLOCK", key, "python"));
            assertEquals(0L, RawServer.ask("EXISTS", key));
        }
    }

    @Test
    void a_short_watchdog_does_not_shorten_a_shared_hold() throws Exception {
        RedissonClient watched = Clients.withWatchdog(WATCHDOG_MS);
        try {
            Object token = share("python");
            RLock own = watched.getReadWriteLock(name).readLock();
            own.lock();
            Time.sleep(2 * WATCHDOG_MS);
            assertUnharmed(name, token);
            own.unlock();
            assertUnharmed(name, token);
        } finally {
            watched.shutdown(0, 2, TimeUnit.SECONDS);
        }
    }

    @Test
    void a_short_shared_hold_does_not_shorten_a_reader_of_redisson() throws Exception {
        assertTrue(reader.tryLock(0, 600, TimeUnit.SECONDS));
        assertNotNull(lock(name, "python", "100", "SHARED"));
        Time.until("the hold has expired", 5_000, () -> RawServer.ask("HGET", name, "python") == null);
        assertTrue(reader.remainTimeToLive() > 500_000);
        reader.unlock();
        assertEquals(0L, RawServer.ask("EXISTS", name));
    }

    @Test
    void the_last_release_or_expiry_of_a_shared_hold_wakes_a_writer_and_an_rlock() throws Exception {
        for (RLock each : List.of(writer, theirs.getLock(name))) {
            for (boolean expires : new boolean[] {false, true}) {
                take("python", "SHARED");
                take("node", "SHARED");
                assertFalse(each.tryLock());
                OtherThread.Work<Void> waiter = startWaiting(each);
                assertEquals(1L, RawServer.ask("UNLOCK", name, "python"));
                Time.sleep(200);
                assertFalse(waiter.done());
                if (expires) {
                    assertNotNull(lock(name, "node", "1", "XX", "SHARED"));
                } else {
                    assertEquals(1L, RawServer.ask("UNLOCK", name, "node"));
                }
                waiter.get();
            }
        }
    }

    @Test
    void an_exclusive_lock_refuses_and_wakes_readers_and_writers() throws Exception {
        for (RLock each : List.of(reader, writer)) {
            take("python");
            assertFalse(each.tryLock());
            OtherThread.Work<Void> waiter = startWaiting(each);
            assertEquals(1L, RawServer.ask("UNLOCK", name, "python"));
            waiter.get();
        }
    }

    @Test
    void a_writer_and_an_rlock_refuse_and_wake_a_shared_lock() throws Exception {
        for (RLock each : List.of(writer, theirs.getLock(name))) {
            each.lock();
            assertNull(share("python"));
            OtherThread.Work<Object> waiter = startWaiting("python", "SHARED");
            each.unlock();
            waiter.get();
            assertEquals(1L, RawServer.ask("UNLOCK", name, "python"));
        }
    }

    @Test
    void a_writer_that_becomes_a_reader_lets_a_shared_lock_in() throws Exception {
        RLock own = theirs.getReadWriteLock(name).readLock();
        writer.lock();
        own.lock();
        OtherThread.Work<Object> waiter = startWaiting("python", "SHARED");
        writer.unlock();
        Object token = waiter.get();
        own.unlock();
        assertUnharmed(name, token);
    }

    @Test
    void an_exclusive_lock_waits_for_the_readers_of_both_kinds() throws Exception {
        reader.lock();
        assertNotNull(share("python"));
        OtherThread.Work<Object> waiter = startWaiting("golang");
        assertNull(share("node"), "a later reader waits for the writer");
        assertEquals(1L, RawServer.ask("UNLOCK", name, "python"));
        Time.sleep(200);
        assertFalse(waiter.done());
        reader.unlock();
        waiter.get();
        assertFalse(reader.tryLock());
    }

    @Test
    void a_reader_of_redisson_counts_for_the_limit() throws Exception {
        reader.lock();
        assertNotNull(share("python"));
        OtherThread.Work<Object> waiter = startWaiting("golang", "SHARED", "LIMIT", "2");
        reader.unlock();
        waiter.get();
    }
}
