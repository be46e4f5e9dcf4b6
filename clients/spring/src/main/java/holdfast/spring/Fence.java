package holdfast.spring;

import holdfast.lock.Hold;
import holdfast.lock.LockException;
import holdfast.lock.LossReason;
import java.util.SortedMap;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.util.Assert;

/** The three steps of a fenced transaction: store the token, verify it before each commit, delete it. */
final class Fence {
    private static final Log LOG = LogFactory.getLog(Fence.class);

    private final FencedDatabase database;
    private final SortedMap<String, Grant> rows;
    /** Where the tokens were stored; null before that. */
    private FenceTable.Location location;

    /** The key is as the server knows it, with the prefix. */
    record Row(String key, long token) {}

    /** The rows are sorted, so that all holders lock them in the same order. */
    Fence(FencedDatabase database, SortedMap<String, Grant> rows) {
        this.database = database;
        this.rows = rows;
    }

    FencedDatabase database() {
        return database;
    }

    SortedMap<String, Grant> rows() {
        return rows;
    }

    void store(CallSite site) {
        rows.forEach((key, grant) -> database.table.store(grant.row(key)));
        rows.forEach((key, grant) -> {
            location = database.table.lockAndLocate(grant.row(key));
            require(location != null, grant.hold);
        });
        database.table.checkColumn(location, site);
    }

    /** A row is also missing if a routing data source has led this transaction elsewhere, which is no loss. */
    void verify() {
        try {
            rows.forEach((key, grant) -> {
                boolean hasRow = database.table.lock(grant.row(key));
                Assert.state(hasRow || database.table.locate().equals(location), this::elsewhere);
                require(hasRow, grant.hold);
            });
        } catch (FenceTable.Missing missing) {
            throw new IllegalStateException(elsewhere(), missing.getCause());
        }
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

    private String elsewhere() {
        return "the lock " + rows.keySet() + " is fenced in one database, but the data source has routed this"
                + " transaction to another database or schema; choose it before the lock, or declare the transaction"
                + " readOnly if it only reads";
    }

    private static void require(boolean hasRow, Hold hold) {
        if (!hasRow) {
            hold.markLost(LossReason.FENCED);
            throw new LockException.Lost(hold.keys(), LossReason.FENCED);
        }
    }
}
