package holdfast.spring;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.util.ClassUtils;

/** Finds out whether the transaction of a connection has used a table. Each database tells that in its own way. */
final class UsedTables {
    private static final int TRANSACTION_IN_PROGRESS = 1568;
    /** Each is null without its driver. */
    private static final Class<?> MYSQL_DRIVER = driver("com.mysql.cj.jdbc.JdbcConnection");
    private static final Class<?> POSTGRESQL_DRIVER = driver("org.postgresql.core.BaseConnection");
    /** The classes of connections whose filter forbids the probe, as the wall filter of Druid does. */
    private static final Set<String> FILTERED = ConcurrentHashMap.newKeySet();

    private UsedTables() {}

    /** False for a database whose snapshots the starter does not know. H2 does not tell, so any transaction counts. */
    static boolean hasAny(Connection connection) throws SQLException {
        Dialect dialect = Dialect.of(connection);
        return dialect != null && switch (dialect) {
            case MYSQL -> askMySql(connection);
            case MARIADB -> askMariaDb(connection);
            // The driver begins a transaction with its first statement.
            case POSTGRESQL -> !"IDLE".equals(askDriver(connection, POSTGRESQL_DRIVER, "getTransactionState"));
            case H2 -> true;
        };
    }

    private static boolean askMariaDb(Connection connection) throws SQLException {
        try (Statement statement = connection.createStatement();
                ResultSet result = statement.executeQuery("SELECT @@in_transaction")) {
            return result.next() && result.getBoolean(1);
        }
    }

    /** The driver's status is free, but misses a statement that has failed. So a probe confirms it where possible. */
    private static boolean askMySql(Connection connection) throws SQLException {
        String status = askDriver(connection, MYSQL_DRIVER, "getSession", "getServerSession", "inTransactionOnServer");
        if (status != null && (status.equals("true") || FILTERED.contains(connection.getClass().getName()))) {
            return status.equals("true");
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

    /** The result of a chain of getters on the driver's connection, as text. Null for another driver or version. */
    private static String askDriver(Connection connection, Class<?> driver, String... getters) throws SQLException {
        if (driver == null || !connection.isWrapperFor(driver)) {
            return null;
        }
        try {
            Object value = connection.unwrap(driver);
            for (String getter : getters) {
                value = value.getClass().getMethod(getter).invoke(value);
            }
            return value.toString();
        } catch (ReflectiveOperationException otherVersion) {
            return null;
        }
    }

    private static Class<?> driver(String name) {
        return Present.has(name) ? ClassUtils.resolveClassName(name, Present.class.getClassLoader()) : null;
    }
}
