package holdfast.spring;

import static holdfast.spring.PatternsContract.DATABASE;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.alibaba.druid.pool.DruidDataSource;
import com.baomidou.dynamic.datasource.tx.LocalTxUtil;
import holdfast.lock.LockException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import java.util.UUID;
import javax.sql.DataSource;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.core.io.ClassPathResource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.init.ResourceDatabasePopulator;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.annotation.EnableTransactionManagement;

/** Data sources that lead to several databases, transactions of other libraries, and a wrong table. */
@ExtendWith(OutputCaptureExtension.class)
class DataSourcesTest extends WithServer {
    private String tenant;

    @EnableTransactionManagement
    static class Transactions {}

    @BeforeEach
    void forgetTenant() {
        tenant = null;
    }

    @Test
    void routedTransactionIsRefusedWithItsCauseAndNotAsALoss() {
        with(routing()).run(context -> {
            TransactionContract.Methods methods = context.getBean(TransactionContract.Methods.class);
            for (String other : new String[] {"second", "without a table"}) {
                tenant = "first";
                assertThatThrownBy(() -> methods.fenced(key, () -> {
                    tenant = other;
                    methods.transaction(NOTHING);
                })).isInstanceOf(IllegalStateException.class).hasMessageContaining("routed this transaction");
            }
            assertThatThrownBy(() -> methods.fenced(key, NOTHING)).hasMessageContaining("holdfast/fence-h2.sql");
            tenant = "second";
            methods.fenced(key, NOTHING);
            assertThatThrownBy(() -> methods.fenced(key, () -> {
                expire(key);
                inAnotherThread(() -> methods.fenced(key, NOTHING));
            })).isInstanceOf(LockException.Lost.class);
        });
    }

    @Test
    void lockLetsTheMethodChooseTheDatabaseOfALazyConnection() {
        LazyConnectionDataSourceProxy lazy = new LazyConnectionDataSourceProxy(routing());
        with(lazy).run(context -> {
            TransactionContract.Methods methods = context.getBean(TransactionContract.Methods.class);
            methods.transaction(() -> methods.locked(key, () -> {
                tenant = "first";
                assertThat(new JdbcTemplate(lazy).queryForList("SELECT * FROM holdfast_fence")).isEmpty();
            }));
        });
    }

    @Test
    void onlyTheSchemasOfTenantsNeedTheTable() {
        Assumptions.assumeFalse(DATABASE.equals("h2"), "needs a database server");
        DataSource schemas = schemas();
        for (String name : new String[] {"tenant_a", "tenant_b"}) {
            createSchema(name);
            createFence(schemas, DATABASE);
        }
        createSchema("tenant_none");
        with(schemas).run(context -> {
            TransactionContract.Methods methods = context.getBean(TransactionContract.Methods.class);
            tenant = "tenant_a";
            methods.fenced(key, NOTHING);
            assertThatThrownBy(() -> methods.fencedSteps(key, () -> {
                tenant = "tenant_b";
                methods.transaction(NOTHING);
            })).hasMessageContaining("routed this transaction");
        });
    }

    @Test
    void columnThatIgnoresCaseIsFoundAtTheStart(CapturedOutput log) {
        Assumptions.assumeTrue(PatternsContract.IS_INNODB, "only for MySQL and MariaDB");
        createSchema("wrong_column");
        new JdbcTemplate(schemas())
                .execute("CREATE TABLE IF NOT EXISTS holdfast_fence (lock_key VARCHAR(255) PRIMARY KEY, token BIGINT)");
        with(schemas()).run(context -> {
            String told = DATABASE.equals("mysql") ? context.getStartupFailure().getMessage() : log.getAll();
            assertThat(told).contains("MODIFY lock_key VARBINARY(255)");
        });
        with(schemas()).withPropertyValues("holdfast.strict-fencing=false")
                .run(context -> assertThat(context).hasNotFailed());
    }

    @Test
    void checksPassTheWallFilterOfDruid() throws SQLException {
        Assumptions.assumeFalse(DATABASE.equals("h2"), "needs a database server");
        createFence(server(), DATABASE);
        try (DruidDataSource druid = new DruidDataSource()) {
            druid.setUrl(System.getenv("SPRING_DATASOURCE_URL"));
            druid.setFilters("wall");
            with(druid).run(context -> {
                TransactionContract.Methods methods = context.getBean(TransactionContract.Methods.class);
                methods.transaction(() -> methods.fenced(key, NOTHING));
                assertThatThrownBy(() -> methods.fenced(key, () -> {
                    expire(key);
                    inAnotherThread(() -> methods.transaction(() -> methods.fenced(key, NOTHING)));
                })).isInstanceOf(LockException.Lost.class);
                Runnable afterRead = () -> methods.transaction(() -> {
                    new JdbcTemplate(druid).queryForList("SELECT token FROM holdfast_fence");
                    methods.fenced(key, NOTHING);
                });
                if (PatternsContract.IS_INNODB) {
                    assertThatThrownBy(afterRead::run).hasMessageContaining("already used a table");
                } else {
                    afterRead.run();
                }
            });
        }
    }

    @Test
    void dsTransactionalRefusesALockUnlessThePropertyAllowsIt(CapturedOutput log) {
        for (boolean isStrict : new boolean[] {true, false}) {
            with(h2(true)).withPropertyValues("holdfast.strict-fencing=" + isStrict).run(context -> {
                TransactionContract.Methods methods = context.getBean(TransactionContract.Methods.class);
                String transaction = LocalTxUtil.startTransaction();
                try {
                    if (isStrict) {
                        assertThatThrownBy(() -> methods.locked(key, NOTHING)).hasMessageContaining("@DSTransactional");
                        assertThatThrownBy(() -> methods.fenced(key, NOTHING)).hasMessageContaining("@DSTransactional");
                    } else {
                        methods.locked(key, NOTHING);
                        methods.fenced(key, NOTHING);
                        methods.fenced(key, NOTHING);
                    }
                } finally {
                    LocalTxUtil.rollback(transaction);
                }
            });
        }
        assertThat(log).contains("Methods.locked: it runs inside @DS").containsOnlyOnce("Methods.fenced: it runs in");
    }

    static DataSource h2(boolean hasFence) {
        DataSource source = new DriverManagerDataSource("jdbc:h2:mem:" + UUID.randomUUID() + ";DB_CLOSE_DELAY=-1");
        if (hasFence) {
            createFence(source, "h2");
        }
        return source;
    }

    private static void createFence(DataSource source, String database) {
        new ResourceDatabasePopulator(new ClassPathResource("holdfast/fence-" + database + ".sql")).execute(source);
    }

    private static ApplicationContextRunner with(DataSource source) {
        return starter().withUserConfiguration(Transactions.class, TransactionContract.Methods.class)
                .withBean(DataSourceTransactionManager.class, () -> new DataSourceTransactionManager(source));
    }

    private DataSource routing() {
        AbstractRoutingDataSource routing = new AbstractRoutingDataSource() {
            @Override
            protected Object determineCurrentLookupKey() {
                return tenant;
            }
        };
        routing.setDefaultTargetDataSource(h2(false));
        routing.setTargetDataSources(Map.of("first", h2(true), "second", h2(true)));
        routing.afterPropertiesSet();
        return routing;
    }

    private void createSchema(String name) {
        new JdbcTemplate(server()).execute("CREATE SCHEMA IF NOT EXISTS " + name);
        tenant = name;
    }

    private DataSource schemas() {
        return new DelegatingDataSource(server()) {
            @Override
            public Connection getConnection() throws SQLException {
                Connection connection = super.getConnection();
                if (PatternsContract.IS_INNODB) {
                    connection.setCatalog(tenant);
                } else {
                    connection.setSchema(tenant);
                }
                return connection;
            }
        };
    }

    private static DataSource server() {
        return new DriverManagerDataSource(System.getenv("SPRING_DATASOURCE_URL"));
    }
}
