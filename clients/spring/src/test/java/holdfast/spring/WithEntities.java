package holdfast.spring;

import static holdfast.spring.PatternsContract.DATABASE;

import holdfast.lock.LockClient;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.util.Optional;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Tests in an application with JPA. */
abstract class WithEntities extends WithServer {
    ConfigurableApplicationContext context;
    JdbcTemplate jdbc;
    EntityManager entities;
    TransactionContract.Methods methods;
    PatternsContract.Services services;

    @EnableAutoConfiguration
    static class Application {}

    @BeforeAll
    void start() {
        context = application(Application.class, TransactionContract.Methods.class, PatternsContract.Services.class)
                .properties("spring.sql.init.mode=always", "spring.jpa.hibernate.ddl-auto=none",
                        "spring.sql.init.schema-locations=classpath:holdfast/fence-" + DATABASE + ".sql").run();
        jdbc = context.getBean(JdbcTemplate.class);
        entities = SharedEntityManagerCreator.createSharedEntityManager(context.getBean(EntityManagerFactory.class));
        methods = context.getBean(TransactionContract.Methods.class);
        services = context.getBean(PatternsContract.Services.class);
    }

    @AfterAll
    void stop() {
        Optional.ofNullable(context).ifPresent(ConfigurableApplicationContext::close);
    }

    /** The template of an application with {@code holdfast.strict-fencing=false}. */
    LockTemplate lenientLocks() {
        CallProperties lenient = new CallProperties(null, false, 0);
        return new LockTemplate(new LockRunner(context.getBean(LockClient.class), PATIENCE, lenient, context));
    }

    int stored(String column) {
        return jdbc.queryForObject("SELECT " + column, Integer.class);
    }

    void meanwhile(String... statements) {
        inAnotherThread(() -> jdbc.batchUpdate(statements));
    }

    void openInView(Runnable request) {
        EntityManagerFactory factory = context.getBean(EntityManagerFactory.class);
        try (EntityManager session = factory.createEntityManager()) {
            TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(session));
            request.run();
        } finally {
            TransactionSynchronizationManager.unbindResource(factory);
        }
    }
}
