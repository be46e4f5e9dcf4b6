package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CyclicBarrier;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;

/** LOCKS DEADLOCKS names the deadlocks of Redisson's clients, which run with their default settings. */
class DeadlockTest extends OnServer {
    private record Wait(Object owner, Object key, Object holder) {
    }

    private final String first = fresh("account");
    private final String second = fresh("account");

    @BeforeEach
    void needs_the_command() throws Exception {
        assumeTrue(((List<?>) RawServer.ask("COMMAND", "INFO", "LOCKS")).get(0) != null, "only holdfast has LOCKS");
    }

    private static Map<Object, Object> map(Object reply) {
        List<?> items = (List<?>) reply;
        Map<Object, Object> map = new HashMap<>();
        for (int at = 0; at < items.size(); at += 2) {
            map.put(items.get(at), items.get(at + 1));
        }
        return map;
    }

    private static List<?> deadlocks() throws Exception {
        return (List<?>) RawServer.ask("LOCKS", "DEADLOCKS");
    }

    /** Waits for a report of one deadlock, and returns its cycle. */
    private static Set<Wait> cycle() throws Exception {
        Time.until("the deadlock is reported", 15_000, () -> !deadlocks().isEmpty());
        List<?> deadlocks = deadlocks();
        assertEquals(1, deadlocks.size(), deadlocks.toString());
        Map<Object, Object> deadlock = map(deadlocks.get(0));
        assertEquals(0L, deadlock.get("certain"), "a client of Redisson can give up");
        Set<Wait> cycle = new HashSet<>();
        for (Object each : (List<?>) deadlock.get("waits")) {
            Map<Object, Object> wait = map(each);
            assertEquals(0L, wait.get("db"));
            assertTrue((Long) wait.get("waited-ms") > 0 && (Long) wait.get("client-id") > 0, wait.toString());
            assertTrue(((String) wait.get("client-addr")).startsWith("127.0.0.1:"), wait.toString());
            cycle.add(new Wait(wait.get("owner"), wait.get("key"), wait.get("holder")));
        }
        return cycle;
    }

    /** Takes `held`, and then waits for `wanted` until it gets it or is interrupted. */
    private static OtherThread.Work<Void> take(RLock held, CyclicBarrier allHold, RLock wanted) {
        return OtherThread.begin(() -> {
            held.lock();
            try {
                allHold.await();
                wanted.lockInterruptibly();
                wanted.unlock();
            } catch (InterruptedException givenUp) {
                // Releases its first lock.
            } finally {
                Thread.interrupted();
                held.unlock();
            }
        });
    }

    private static String owner(RedissonClient client, OtherThread.Work<Void> work) {
        return client.getId() + ":" + work.thread().threadId();
    }

    private static void assertEndsAfterInterrupt(OtherThread.Work<Void> victim, OtherThread.Work<Void> other)
            throws Exception {
        assertFalse(victim.done() || other.done(), "the server refuses no client of Redisson");
        victim.thread().interrupt();
        victim.get();
        other.get();
        Time.until("the deadlock is no longer reported", 5_000, () -> deadlocks().isEmpty());
    }

    private void assertOppositeOrdersAreReported(RLock myFirst, RLock mySecond, RLock theirFirst, RLock theirSecond)
            throws Exception {
        CyclicBarrier allHold = new CyclicBarrier(2);
        OtherThread.Work<Void> one = take(myFirst, allHold, mySecond);
        OtherThread.Work<Void> other = take(theirSecond, allHold, theirFirst);
        String me = owner(mine, one);
        String they = owner(theirs, other);
        assertEquals(Set.of(new Wait(me, second, they), new Wait(they, first, me)), cycle());
        assertEndsAfterInterrupt(one, other);
    }

    @Test
    void two_locks_in_opposite_orders() throws Exception {
        assertOppositeOrdersAreReported(mine.getLock(first), mine.getLock(second), theirs.getLock(first),
                theirs.getLock(second));
    }

    @Test
    void a_write_lock_and_a_lock_in_opposite_orders() throws Exception {
        assertOppositeOrdersAreReported(mine.getReadWriteLock(first).writeLock(), mine.getLock(second),
                theirs.getReadWriteLock(first).readLock(), theirs.getLock(second));
    }

    @Test
    void a_reader_that_wants_to_write_waits_for_itself() throws Exception {
        OtherThread.Work<Void> reader = take(mine.getReadWriteLock(first).readLock(), new CyclicBarrier(1),
                mine.getReadWriteLock(first).writeLock());
        String me = owner(mine, reader);
        assertEquals(Set.of(new Wait(me, first, me)), cycle());
        assertEndsAfterInterrupt(reader, reader);
    }

    @Test
    void a_chain_of_waits_is_no_deadlock() throws Exception {
        RLock end = mine.getLock(second);
        end.lock();
        CyclicBarrier allHold = new CyclicBarrier(2);
        OtherThread.Work<Void> middle = take(theirs.getLock(first), allHold, theirs.getLock(second));
        OtherThread.Work<Void> last = take(mine.getLock(fresh("account")), allHold, mine.getLock(first));
        Time.sleep(3_000);
        assertEquals(List.of(), deadlocks());
        end.unlock();
        middle.get();
        last.get();
    }
}
