package holdfast.spring;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.util.ClassUtils;

/** Finds out whether a transaction of MySQL has used a table. Unlike MariaDB, MySQL has no variable for that. */
final class MySqlTransactions {
    private static final int TRANSACTION_IN_PROGRESS = 1568;
    private static final String DRIVER = "com.mysql.cj.jdbc.JdbcConnection";
    /** Null without Connector/J. */
    private static final Class<?> DRIVER_TYPE =
            Present.has(DRIVER) ? ClassUtils.resolveClassName(DRIVER, Present.class.getClassLoader()) : null;
    /** The classes of connections whose filter forbids the probe, as the wall filter of Druid does. */
    private static final Set<String> FILTERED = ConcurrentHashMap.newKeySet();

    private MySqlTransactions() {}

    /** The driver's status is free, but misses a statement that has failed. So a probe confirms it where possible. */
    static boolean hasUsedTable(Connection connection) throws SQLException {
        Boolean status = lastStatus(connection);
        if (status != null && (status || FILTERED.contains(connection.getClass().getName()))) {
            return status;
        }
        try (Statement statement = connection.createStatement()) {
            // This changes nothing, and the transaction survives its failure.
            statement.execute("SET TRANSACTION READ WRITE");
            return false;
        } catch (SQLException failed) {
            if (failed.getErrorCode() == TRANSACTION_IN_PROGRESS) {
                return true;
            }
            // Errors of the server and of the driver have a state.
            if (status == null || failed.getSQLState() != null) {
                throw failed;
            }
            FILTERED.add(connection.getClass().getName());
            return false;
        }
    }

    /** What the last successful reply of the server has said, or null if the driver does not tell. */
    private static Boolean lastStatus(Connection connection) throws SQLException {
        if (DRIVER_TYPE == null || !connection.isWrapperFor(DRIVER_TYPE)) {
            return null;
        }
        try {
            Object session = DRIVER_TYPE.getMethod("getSession").invoke(connection.unwrap(DRIVER_TYPE));
            Object server = session.getClass().getMethod("getServerSession").invoke(session);
            return (Boolean) server.getClass().getMethod("inTransactionOnServer").invoke(server);
        } catch (ReflectiveOperationException otherVersion) {
            return null;
        }
    }
}
