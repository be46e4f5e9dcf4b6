package holdfast.spring;

import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.SQLException;

/** The databases that can have a fence, and the SQL in which they differ. */
enum Dialect {
    POSTGRESQL(Dialect.INSERT + " ON CONFLICT (lock_key) DO UPDATE SET token = GREATEST(holdfast_fence.token, ?)"),
    MYSQL(Dialect.INSERT + " ON DUPLICATE KEY UPDATE token = GREATEST(token, ?)"),
    MARIADB(MYSQL.store),
    H2("MERGE INTO holdfast_fence f USING (VALUES (CAST(? AS VARCHAR), CAST(? AS BIGINT))) n (k, t)"
            + " ON f.lock_key = n.k WHEN MATCHED THEN UPDATE SET token = GREATEST(f.token, CAST(? AS BIGINT))"
            + " WHEN NOT MATCHED THEN INSERT (lock_key, token) VALUES (n.k, n.t)");

    private static final String INSERT = "INSERT INTO holdfast_fence (lock_key, token) VALUES (?, ?)";

    /** Its parameters are the key, and twice the token. */
    final String store;

    Dialect(String store) {
        this.store = store;
    }

    /** Null for another database. This needs no round trip. */
    static Dialect of(Connection connection) throws SQLException {
        DatabaseMetaData database = connection.getMetaData();
        return switch (database.getDatabaseProductName()) {
            case "PostgreSQL" -> POSTGRESQL;
            case "MySQL" -> database.getDatabaseProductVersion().contains("MariaDB") ? MARIADB : MYSQL;
            case "MariaDB" -> MARIADB;
            case "H2" -> H2;
            default -> null;
        };
    }
}
