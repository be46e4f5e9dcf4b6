package holdfast.spring;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import org.apache.commons.logging.LogFactory;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Finds out whether the transaction that a call joins can have a snapshot from before the lock. */
final class Snapshots {
    private static final int UNKNOWN_VARIABLE = 1193;

    private Snapshots() {}

    /** {@code resource} is any resource that Spring has bound to the thread. */
    static void check(Object resource, LockPolicy policy) {
        Integer declared = TransactionSynchronizationManager.getCurrentTransactionIsolationLevel();
        boolean canBeStale = TransactionLocks.isInTransaction()
                && !TransactionSynchronizationManager.isCurrentTransactionReadOnly()
                && (declared == null || declared > Connection.TRANSACTION_READ_COMMITTED);
        if (canBeStale && resource instanceof ConnectionHolder holder && holder.getConnectionHandle() != null
                && (policy.database() == null || policy.database().boundConnection() == holder)) {
            try {
                check(holder.getConnection(), policy.site());
            } catch (SQLException failed) {
                policy.site().refuse(Hazard.UNKNOWN_SNAPSHOT, failed.getMessage());
            }
        }
    }

    private static void check(Connection connection, CallSite site) throws SQLException {
        boolean isSample = site.takeSample(TransactionSynchronizationManager.getCurrentTransactionName());
        if (!isSample && !site.isStrict || isUnopened(connection) || connection.getAutoCommit()) {
            return;
        }
        Dialect dialect = Dialect.of(connection);
        if (dialect == Dialect.MYSQL || dialect == Dialect.MARIADB) {
            checkInnoDb(connection, dialect, site);
        } else if (dialect != null && isSample
                && connection.getTransactionIsolation() > Connection.TRANSACTION_READ_COMMITTED) {
            site.warn(Hazard.STALE_CHECK);
        }
    }

    /** Under SERIALIZABLE, InnoDB locks what it reads and uses no snapshot. */
    private static void checkInnoDb(Connection connection, Dialect dialect, CallSite site) throws SQLException {
        boolean hasUsedTable = dialect == Dialect.MARIADB
                ? isOn(connection, "in_transaction")
                : MySqlTransactions.hasUsedTable(connection);
        if (!hasUsedTable || connection.getTransactionIsolation() != Connection.TRANSACTION_REPEATABLE_READ) {
            return;
        }
        if (dialect == Dialect.MARIADB && rejectStaleWrites(connection, site.isStrict)) {
            site.warn(Hazard.STALE_CHECK);
        } else {
            site.refuse(Hazard.OLD_SNAPSHOT);
        }
    }

    /** Any other call would make a LazyConnectionDataSourceProxy choose its database before the method does. */
    private static boolean isUnopened(Connection connection) {
        return connection.toString().startsWith("Lazy Connection proxy");
    }

    /** Returns whether MariaDB rejects them. With {@code mayEnable}, it does until the end of this transaction. */
    private static boolean rejectStaleWrites(Connection connection, boolean mayEnable) throws SQLException {
        try {
            if (isOn(connection, "innodb_snapshot_isolation")) {
                return true;
            }
        } catch (SQLException failed) {
            if (failed.getErrorCode() != UNKNOWN_VARIABLE) {
                throw failed;
            }
            return false;
        }
        if (mayEnable) {
            execute(connection, "SET SESSION innodb_snapshot_isolation = ON");
            TransactionSynchronizationManager.registerSynchronization(new Reset(connection));
        }
        return mayEnable;
    }

    private static boolean isOn(Connection connection, String variable) throws SQLException {
        try (Statement statement = connection.createStatement();
                ResultSet result = statement.executeQuery("SELECT @@" + variable)) {
            return result.next() && result.getBoolean(1);
        }
    }

    private static void execute(Connection connection, String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.execute(sql);
        }
    }

    /** Returns the connection to the pool as it came. */
    private record Reset(Connection connection) implements TransactionSynchronization {
        @Override
        public void afterCompletion(int status) {
            try {
                execute(connection, "SET SESSION innodb_snapshot_isolation = OFF");
            } catch (SQLException failed) {
                LogFactory.getLog(Snapshots.class).warn("A connection may keep innodb_snapshot_isolation: " + failed);
            }
        }
    }
}
