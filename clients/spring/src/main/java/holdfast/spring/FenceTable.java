package holdfast.spring;

import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.sql.Connection;
import java.util.HexFormat;
import java.util.Locale;
import java.util.function.Function;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.springframework.dao.QueryTimeoutException;
import org.springframework.jdbc.BadSqlGrammarException;
import org.springframework.jdbc.CannotGetJdbcConnectionException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.TransactionTimedOutException;
import org.springframework.util.Assert;

/** The statements on the table {@code holdfast_fence}. Each runs in the transaction of its thread. */
final class FenceTable {
    private static final int MAX_KEY_BYTES = 255;
    private static final String ROW = " FROM holdfast_fence WHERE lock_key = ? AND token = ?";
    private static final String INSERT = "INSERT INTO holdfast_fence (lock_key, token) VALUES (?, ?)";

    private final JdbcTemplate jdbc;
    private volatile Dialect knownDialect;

    private enum Dialect {
        POSTGRESQL(INSERT
                + " ON CONFLICT (lock_key) DO UPDATE SET token = GREATEST(holdfast_fence.token, EXCLUDED.token)"),
        MARIADB(INSERT + " ON DUPLICATE KEY UPDATE token = GREATEST(token, VALUES(token))"),
        H2("MERGE INTO holdfast_fence f USING (VALUES (CAST(? AS VARCHAR), CAST(? AS BIGINT))) n (k, t)"
                + " ON f.lock_key = n.k WHEN MATCHED THEN UPDATE SET token = GREATEST(f.token, n.t)"
                + " WHEN NOT MATCHED THEN INSERT (lock_key, token) VALUES (n.k, n.t)");

        final String store;

        Dialect(String store) {
            this.store = store;
        }
    }

    FenceTable(DataSource dataSource) {
        this.jdbc = new JdbcTemplate(dataSource);
    }

    /** Throws if the database answers and lacks the table. */
    void probe() {
        try {
            execute(dialect -> jdbc.queryForList("SELECT token" + ROW, "", 0L));
        } catch (CannotGetJdbcConnectionException unreachable) {
            LogFactory.getLog(FenceTable.class).warn("Cannot check the table holdfast_fence yet: " + unreachable);
        }
    }

    /** Stores the token, unless the row has a higher one. */
    void store(Fence.Row row) {
        execute(dialect -> jdbc.update(dialect.store, keyOf(row), row.token()));
    }

    /** Returns whether the row has the token. It then keeps it until the end of the transaction. */
    boolean lock(Fence.Row row) {
        Assert.state(!jdbc.execute(Connection::getAutoCommit),
                "a fence needs a transaction manager that shares its connection with JDBC; set its JpaDialect");
        return !execute(dialect -> jdbc.queryForList("SELECT token" + ROW + " FOR UPDATE", keyOf(row), row.token()))
                .isEmpty();
    }

    /** Deletes the row if it has the token, and returns whether it had. */
    boolean delete(Fence.Row row) {
        return execute(dialect -> jdbc.update("DELETE" + ROW, keyOf(row), row.token())) > 0;
    }

    private <T> T execute(Function<Dialect, T> statement) {
        Dialect dialect = dialect();
        try {
            return statement.apply(dialect);
        } catch (BadSqlGrammarException refused) {
            throw new IllegalStateException("the table holdfast_fence is missing, or this user may not use it;"
                    + " create it with classpath:holdfast/fence-" + dialect.name().toLowerCase(Locale.ROOT) + ".sql,"
                    + " in a migration or in spring.sql.init.schema-locations", refused);
        } catch (TransactionTimedOutException late) {
            // Spring does not roll back after a TransactionException in a commit, and its return to auto-commit would
            // then commit the work.
            throw new QueryTimeoutException(late.getMessage(), late);
        }
    }

    private Dialect dialect() {
        if (knownDialect == null) {
            String product = jdbc.execute((Connection connection) -> connection.getMetaData().getDatabaseProductName());
            knownDialect = switch (product) {
                case "PostgreSQL" -> Dialect.POSTGRESQL;
                case "MariaDB", "MySQL" -> Dialect.MARIADB;
                case "H2" -> Dialect.H2;
                default -> throw new IllegalStateException("a fence needs PostgreSQL, MariaDB or H2, not " + product);
            };
        }
        return knownDialect;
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
