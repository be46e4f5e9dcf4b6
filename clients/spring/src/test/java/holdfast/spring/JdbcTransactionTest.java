package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.core.Ordered;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.support.TransactionTemplate;

/** With a transaction manager that the application creates itself. */
class JdbcTransactionTest extends TransactionContract {
    @EnableAutoConfiguration
    static class Application {
        @Bean
        PlatformTransactionManager transactionManager(DataSource source) {
            return new DataSourceTransactionManager(source);
        }
    }

    @EnableTransactionManagement(order = Ordered.HIGHEST_PRECEDENCE)
    static class TransactionFirst {}

    @Override
    Class<?> configuration() {
        return Application.class;
    }

    @Override
    void increment(Runnable between) {
        int amount = stored();
        between.run();
        jdbc.update("UPDATE counter SET amount = ?", amount + 1);
    }

    @Test
    void transactionMayBeOrderedAroundTheLock() {
        starter().withUserConfiguration(TransactionFirst.class, Methods.class)
                .withBean(DataSourceTransactionManager.class, jdbc.getDataSource())
                .run(other -> inThreads(32, number -> other.getBean(Methods.class).fencedAnew(key, this::increment)));
        assertThat(stored()).isEqualTo(32);
    }

    @Test
    void transactionInAnotherDatabaseIsRefused() {
        starter().withUserConfiguration(StartTest.EmptyDatabase.class).run(other -> {
            TransactionTemplate elsewhere = new TransactionTemplate(other.getBean(PlatformTransactionManager.class));
            assertThatThrownBy(() -> methods.fenced(key, () -> elsewhere.execute(status -> null)))
                    .hasMessageContaining("fenced in one database");
        });
    }

    @Test
    void missingTableNamesItsScript() {
        jdbc.execute("ALTER TABLE holdfast_fence RENAME TO hidden");
        try {
            assertThatThrownBy(() -> locks.lock(key).fenced().run(NOTHING)).hasMessageContaining("holdfast/fence-");
        } finally {
            jdbc.execute("ALTER TABLE hidden RENAME TO holdfast_fence");
        }
    }
}
