package holdfast.spring;

import holdfast.lock.Hold;
import holdfast.lock.LockException;
import holdfast.lock.LossReason;
import java.util.SortedMap;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/**
 * The three steps of a fenced transaction: store the token, verify it before each commit, delete it.
 *
 * @param rows sorted, so that all holders lock them in the same order
 */
record Fence(FencedDatabase database, SortedMap<String, Grant> rows) {
    private static final Log LOG = LogFactory.getLog(Fence.class);

    /** The key is as the server knows it, with the prefix. */
    record Row(String key, long token) {}

    void store() {
        rows.forEach((key, grant) -> database.table.store(grant.row(key)));
        verify();
    }

    void verify() {
        rows.forEach((key, grant) -> require(database.table.lock(grant.row(key)), grant.hold));
    }

    void verifyAndDelete() {
        rows.forEach((key, grant) -> require(database.table.delete(grant.row(key)), grant.hold));
    }

    /** Only logs a failure, because the work may be committed. */
    void deleteSeparately() {
        try {
            database.separately(() -> rows.forEach((key, grant) -> database.table.delete(grant.row(key))));
        } catch (RuntimeException failed) {
            LOG.warn("The rows of " + rows.keySet() + " may stay in holdfast_fence until their next hold: " + failed);
        }
    }

    private static void require(boolean hasRow, Hold hold) {
        if (!hasRow) {
            hold.markLost(LossReason.FENCED);
            throw new LockException.Lost(hold.keys(), LossReason.FENCED);
        }
    }
}
