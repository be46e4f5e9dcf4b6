package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeFalse;

import java.util.List;
import org.junit.jupiter.api.Test;
import org.redisson.api.RFencedLock;

/** The tokens of one key grow while RFencedLock and LOCK take it in turn. */
class SharedTokensTest extends OnServer {
    private static final String SETTING = "lock-shared-tokens";

    @Test
    void tokens_are_exact_and_rise() throws Exception {
        assumeFalse(((List<?>) RawServer.ask("CONFIG", "GET", SETTING)).isEmpty(), "only holdfast has LOCK");
        String name = fresh("orders");
        RFencedLock lock = mine.getFencedLock(name);
        long last = lock.lockAndGetToken();
        lock.unlock();
        // Ahead of the clock, each token is the last one plus 1, and needs all 16 digits.
        long ahead = (System.currentTimeMillis() + 3_600_000) * 1000;
        for (int round = 0; round < 100; round++) {
            if (round == 50) {
                RawServer.ask("SET", "redisson_lock_token:{" + name + "}", Long.toString(ahead));
            }
            long other = (Long) RawServer.ask("LOCK", name, "python", "PX", "30000");
            RawServer.ask("UNLOCK", name, "python");
            long own = lock.lockAndGetToken();
            assertEquals(own, lock.getToken());
            lock.unlock();
            assertTrue(last < other && other < own, last + ", " + other + ", " + own);
            last = own;
        }
        assertEquals(ahead + 100, last);
    }
}
