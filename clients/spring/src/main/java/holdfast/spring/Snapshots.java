package holdfast.spring;

import java.sql.Connection;
import java.sql.SQLException;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Finds out whether the transaction that a call joins can have a snapshot from before the lock. */
final class Snapshots {
    private Snapshots() {}

    /** {@code resource} is any resource that Spring has bound to the thread. */
    static void check(Object resource, LockPolicy policy) {
        Integer declared = TransactionSynchronizationManager.getCurrentTransactionIsolationLevel();
        boolean canBeStale = TransactionLocks.isInTransaction()
                && !TransactionSynchronizationManager.isCurrentTransactionReadOnly()
                && (declared == null || declared == Connection.TRANSACTION_REPEATABLE_READ);
        if (canBeStale && resource instanceof ConnectionHolder holder && holder.getConnectionHandle() != null
                && (policy.database() == null || policy.database().boundConnection() == holder)) {
            try {
                if (hasSnapshot(holder.getConnection())) {
                    policy.site().refuse(Hazard.OLD_SNAPSHOT);
                }
            } catch (SQLException failed) {
                policy.site().refuse(Hazard.UNKNOWN_SNAPSHOT, failed.getMessage());
            }
        }
    }

    /** Under SERIALIZABLE, the database itself prevents a decision on old data. */
    private static boolean hasSnapshot(Connection connection) throws SQLException {
        return !isUnopened(connection) && !connection.getAutoCommit() && UsedTables.hasAny(connection)
                && connection.getTransactionIsolation() == Connection.TRANSACTION_REPEATABLE_READ;
    }

    /** Any other call would make a LazyConnectionDataSourceProxy choose its database before the method does. */
    private static boolean isUnopened(Connection connection) {
        return connection.toString().startsWith("Lazy Connection proxy");
    }
}
