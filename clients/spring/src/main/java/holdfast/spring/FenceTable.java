package holdfast.spring;

import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.HexFormat;
import java.util.Locale;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.dao.DataAccessException;
import org.springframework.dao.QueryTimeoutException;
import org.springframework.jdbc.BadSqlGrammarException;
import org.springframework.jdbc.CannotGetJdbcConnectionException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.core.ResultSetExtractor;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.transaction.TransactionTimedOutException;
import org.springframework.util.Assert;

/** The statements on the table {@code holdfast_fence}. Each runs in the transaction of its thread. */
final class FenceTable {
    private static final Log LOG = LogFactory.getLog(FenceTable.class);
    private static final int MAX_KEY_BYTES = 255;
    private static final String ROW = " FROM holdfast_fence WHERE lock_key = ? AND token = ?";
    private static final String LOCK = "SELECT 0" + ROW + " FOR UPDATE";
    private static final String LOCK_WITH_OID = "SELECT tableoid" + ROW + " FOR UPDATE";

    private final JdbcTemplate jdbc;
    private final boolean isRouting;
    private final Set<Location> checked = ConcurrentHashMap.newKeySet();
    /** Stays null if each connection can lead to another database. */
    private volatile Dialect knownDialect;

    /**
     * The table to which a connection leads. The URL can contain a password, so it must not be shown.
     *
     * @param oid tells the schemas of PostgreSQL apart; otherwise 0
     */
    record Location(String url, String catalog, long oid) {
        static Location of(Connection connection) throws SQLException {
            return new Location(connection.getMetaData().getURL(), connection.getCatalog(), 0);
        }

        Location withOid(long table) {
            return new Location(url, catalog, table);
        }
    }

    /** The database of this connection has no such table. */
    static final class Missing extends IllegalStateException {
        private static final long serialVersionUID = 1;

        Missing(Dialect dialect, Throwable cause) {
            super("the table holdfast_fence is missing, or this user may not use it; create it with"
                    + " classpath:holdfast/fence-" + dialect.name().toLowerCase(Locale.ROOT) + ".sql,"
                    + " in a migration or in spring.sql.init.schema-locations", cause);
        }
    }

    FenceTable(DataSource dataSource) {
        this.jdbc = new JdbcTemplate(dataSource);
        this.isRouting = isRouting(dataSource);
    }

    /** The check at the start. If only a call can tell which database it uses, that call finds the mistakes. */
    void probe(CallSite site) {
        if (isRouting) {
            return;
        }
        try {
            execute(dialect -> jdbc.queryForList("SELECT token" + ROW, "", 0L));
            checkColumn(locate(), site);
        } catch (CannotGetJdbcConnectionException unreachable) {
            LOG.warn("Cannot check the table holdfast_fence yet: " + unreachable);
        } catch (Missing missing) {
            if (!isInAnySchema()) {
                throw missing;
            }
            LOG.warn("The table holdfast_fence is only in other schemas, so fenced calls must select one of those");
        }
    }

    /** Looks once at each table. A wrong column loses no update, so the existing tables of MariaDB stay usable. */
    void checkColumn(Location location, CallSite site) {
        if (checked.contains(location)) {
            return;
        }
        Dialect dialect = dialect();
        if (dialect == Dialect.MYSQL || dialect == Dialect.MARIADB) {
            String collation = jdbc.queryForObject(
                    "SELECT COLLATION(MAX(lock_key)) FROM holdfast_fence WHERE lock_key IS NULL", String.class);
            if (collation.endsWith("_ci") && dialect == Dialect.MYSQL) {
                site.refuse(Hazard.COLLATION, collation);
            } else if (collation.endsWith("_ci")) {
                site.warn(Hazard.COLLATION, collation);
            }
        }
        checked.add(location);
    }

    /** Stores the token, unless the row has a higher one. */
    void store(Fence.Row row) {
        execute(dialect -> jdbc.update(dialect.store, keyOf(row), row.token(), row.token()));
    }

    /** Returns whether the row has the token. It then keeps it until the end of the transaction. */
    boolean lock(Fence.Row row) {
        jdbc.execute(FenceTable::inTransaction);
        ResultSetExtractor<Boolean> reader = ResultSet::next;
        return execute(dialect -> jdbc.query(LOCK, reader, keyOf(row), row.token()));
    }

    /** Like {@link #lock}, but returns where the row is, or null. */
    Location lockAndLocate(Fence.Row row) {
        Location database = jdbc.execute((Connection connection) -> Location.of(inTransaction(connection)));
        ResultSetExtractor<Location> reader = found -> found.next() ? database.withOid(found.getLong(1)) : null;
        return execute(dialect -> jdbc.query(dialect == Dialect.POSTGRESQL ? LOCK_WITH_OID : LOCK,
                reader, keyOf(row), row.token()));
    }

    Location locate() {
        Location database = jdbc.execute(Location::of);
        return dialect() != Dialect.POSTGRESQL ? database
                : database.withOid(jdbc.queryForObject("SELECT 'holdfast_fence'::regclass::oid", Long.class));
    }

    /** Deletes the row if it has the token, and returns whether it had. */
    boolean delete(Fence.Row row) {
        return execute(dialect -> jdbc.update("DELETE" + ROW, keyOf(row), row.token())) > 0;
    }

    private boolean isInAnySchema() {
        try {
            return !jdbc.queryForList(
                    "SELECT 1 FROM information_schema.tables WHERE LOWER(table_name) = 'holdfast_fence'").isEmpty();
        } catch (DataAccessException denied) {
            return false;
        }
    }

    private <T> T execute(Function<Dialect, T> statement) {
        Dialect dialect = dialect();
        try {
            return statement.apply(dialect);
        } catch (BadSqlGrammarException refused) {
            throw new Missing(dialect, refused);
        } catch (TransactionTimedOutException late) {
            // Spring does not roll back after a TransactionException in a commit, and its return to auto-commit would
            // then commit the work.
            throw new QueryTimeoutException(late.getMessage(), late);
        }
    }

    private Dialect dialect() {
        Dialect dialect = knownDialect;
        if (dialect == null) {
            dialect = jdbc.execute(Dialect::of);
            Assert.state(dialect != null, () -> "a fence needs PostgreSQL, MySQL, MariaDB or H2, not "
                    + jdbc.execute((Connection connection) -> connection.getMetaData().getDatabaseProductName()));
            knownDialect = isRouting ? null : dialect;
        }
        return dialect;
    }

    private static Connection inTransaction(Connection connection) throws SQLException {
        Assert.state(!connection.getAutoCommit(),
                "a fence needs a transaction manager that shares its connection with JDBC; set its JpaDialect");
        return connection;
    }

    /** Spring and dynamic-datasource each have a class of this name. */
    private static boolean isRouting(DataSource source) {
        if (source instanceof DelegatingDataSource proxy && proxy.getTargetDataSource() != null) {
            return isRouting(proxy.getTargetDataSource());
        }
        return Stream.<Class<?>>iterate(source.getClass(), Objects::nonNull, Class::getSuperclass)
                .anyMatch(type -> type.getSimpleName().equals("AbstractRoutingDataSource"));
    }

    /** The key, or its hash if the column cannot hold it. */
    private static String keyOf(Fence.Row row) {
        byte[] bytes = row.key().getBytes(StandardCharsets.UTF_8);
        if (bytes.length <= MAX_KEY_BYTES && row.key().indexOf(0) < 0) {
            return row.key();
        }
        try {
            return "sha256:" + HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(bytes));
        } catch (NoSuchAlgorithmException impossible) {
            throw new IllegalStateException(impossible);
        }
    }
}
