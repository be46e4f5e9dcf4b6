package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.redisson.api.RLock;

/** If a process is killed while it holds a lock, others get the lock after the end of the lease, not before. */
class LockHolderDeathTest extends OnServer {
    private final String name = fresh("orphan");
    private final RLock lock = mine.getLock(name);

    private static void kill(Process child) throws Exception {
        child.destroyForcibly();
        assertTrue(child.waitFor(10, TimeUnit.SECONDS));
    }

    @Test
    void lock_of_a_killed_holder_is_free_after_its_lease() throws Exception {
        Process child = Holder.start("lock", name, 30_000, 2_500);
        try {
            Holder.await(child, "held");
            long leftMs = lock.remainTimeToLive();
            Time.Since start = Time.now();
            Time.assertBetween(1, 2_500, leftMs, "lease of the child");
            kill(child);
            assertFalse(lock.tryLock());
            assertTrue(lock.tryLock(10, TimeUnit.SECONDS));
            Time.assertBetween(leftMs - 20, Time.limit(leftMs + 1_000), start.ms(), "time until the lock was free");
            lock.unlock();
        } finally {
            kill(child);
        }
    }

    @Test
    void lock_is_renewed_until_its_holder_is_killed() throws Exception {
        long timeoutMs = 1_500;
        Process child = Holder.start("lock", name, timeoutMs, -1);
        try {
            Holder.await(child, "held");
            assertFalse(lock.tryLock(2 * timeoutMs, TimeUnit.MILLISECONDS));
            OtherThread.Work<Boolean> waiter = OtherThread.start(() -> lock.tryLock(10, TimeUnit.SECONDS));
            kill(child);
            Time.Since death = Time.now();
            assertTrue(waiter.get());
            assertTrue(death.ms() < Time.limit(timeoutMs + 1_000), "free " + death.ms() + " ms after the kill");
            lock.forceUnlock();
        } finally {
            kill(child);
        }
    }
}
