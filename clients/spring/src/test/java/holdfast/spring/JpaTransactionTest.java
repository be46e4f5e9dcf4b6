package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;

import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** With Hibernate, which writes only in the commit. */
class JpaTransactionTest extends TransactionContract {
    @EnableAutoConfiguration
    static class Application {}

    @Entity(name = "counter")
    static class Counter {
        @Id
        int id;
        int amount;
    }

    @Override
    Class<?> configuration() {
        return Application.class;
    }

    @Override
    void increment(Runnable between) {
        Counter counter = SharedEntityManagerCreator.createSharedEntityManager(factory()).find(Counter.class, 1);
        between.run();
        counter.amount++;
    }

    @Test
    void requestWithAnOpenSessionNeedsNoSecondConnection() {
        inThreads(32, number -> openInView(session -> {
            session.find(Counter.class, 2);
            methods.fenced(key, this::increment);
        }));
        assertThat(stored()).isEqualTo(32);
    }

    @Test
    void fenceDoesNotCommitTheChangesOfAnOpenSession() {
        openInView(session -> {
            session.find(Counter.class, 1).amount = 7;
            methods.fenced(key, () -> inAnotherThread(() -> assertThat(stored()).isZero()));
        });
        assertThat(stored()).isEqualTo(7);
    }

    private void openInView(Consumer<EntityManager> request) {
        try (EntityManager session = factory().createEntityManager()) {
            TransactionSynchronizationManager.bindResource(factory(), new EntityManagerHolder(session));
            request.accept(session);
        } finally {
            TransactionSynchronizationManager.unbindResource(factory());
        }
    }

    private EntityManagerFactory factory() {
        return context.getBean(EntityManagerFactory.class);
    }
}
