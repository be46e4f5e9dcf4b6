package holdfast.spring;

import jakarta.persistence.Entity;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.orm.jpa.SharedEntityManagerCreator;

/** With Hibernate, which by itself never reads an entity of its session again. */
class JpaPatternsTest extends PatternsContract {
    @EnableAutoConfiguration
    static class Application {}

    @Entity(name = "tally")
    static class Tally {
        @Id
        int id;
        int amount;
    }

    @Override
    Class<?> configuration() {
        return Application.class;
    }

    @Override
    int read(int row) {
        return find(row).amount;
    }

    @Override
    void write(int row, int amount) {
        find(row).amount = amount;
    }

    private Tally find(int row) {
        return SharedEntityManagerCreator.createSharedEntityManager(context.getBean(EntityManagerFactory.class))
                .find(Tally.class, row);
    }
}
