package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.junit.jupiter.api.Assertions.fail;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import holdfast.lock.LockException;
import java.sql.Connection;
import java.util.List;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Phaser;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.event.TransactionPhase;
import org.springframework.transaction.event.TransactionalEventListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The ways in which applications reach a fenced method. In each, a call may fail, but a confirmed update is stored. */
abstract class PatternsContract extends WithServer {
    static final String DATABASE = System.getenv().getOrDefault("SPRING_DATASOURCE_URL", "jdbc:h2").split(":")[1];
    static final boolean IS_INNODB = DATABASE.startsWith("m");
    /** Rows of the table {@code tally}. All callers compete for the first, and none changes the second. */
    static final int SHARED = 0;
    static final int UNRELATED = 1;
    private static final int CALLERS = 4;
    private static final int ROUNDS = 5;

    ConfigurableApplicationContext context;
    JdbcTemplate jdbc;
    Services services;

    /** What a pattern must do besides losing nothing. */
    enum Outcome { WORKS, SNAPSHOT, FINISHED }

    /** {@code call} gets the number of a row that only its caller uses. */
    record Pattern(String name, Outcome outcome, Consumer<Integer> call) {}

    record Committed(Runnable then) {}

    record RolledBack(Runnable then) {}

    static class Services {
        @DistributedLock(key = "#keys", fenced = true)
        @Transactional
        void fenced(Object keys, Runnable work) {
            work.run();
        }

        @DistributedLock(key = "#key", fenced = true)
        @Transactional(propagation = Propagation.REQUIRES_NEW)
        void fencedAnew(String key, Runnable work) {
            work.run();
        }

        @Transactional
        void transaction(Runnable work) {
            work.run();
        }

        @Transactional(isolation = Isolation.READ_COMMITTED)
        void readCommitted(Runnable work) {
            work.run();
        }

        @Transactional(isolation = Isolation.REPEATABLE_READ)
        void repeatableRead(Runnable work) {
            work.run();
        }

        @TransactionalEventListener
        void on(Committed event) {
            event.then().run();
        }

        @TransactionalEventListener(phase = TransactionPhase.AFTER_ROLLBACK)
        void on(RolledBack event) {
            event.then().run();
        }
    }

    abstract Class<?> configuration();

    abstract int read(int row);

    abstract void write(int row, int amount);

    @BeforeAll
    void start() {
        context = application(configuration(), Services.class).properties("spring.sql.init.mode=always",
                "spring.sql.init.schema-locations=classpath:holdfast/fence-" + DATABASE + ".sql",
                "spring.jpa.hibernate.ddl-auto=none", "logging.level.org.mariadb=off",
                "logging.level.org.hibernate=off").run();
        jdbc = context.getBean(JdbcTemplate.class);
        services = context.getBean(Services.class);
        jdbc.batchUpdate("CREATE TABLE IF NOT EXISTS tally (id INT PRIMARY KEY, amount INT)", "DELETE FROM tally");
        IntStream.range(0, CALLERS + 2).forEach(row -> jdbc.update("INSERT INTO tally VALUES (?, 0)", row));
    }

    @AfterAll
    void stop() {
        Optional.ofNullable(context).ifPresent(ConfigurableApplicationContext::close);
    }

    List<Pattern> patterns() {
        Outcome byDefault = IS_INNODB ? Outcome.SNAPSHOT : Outcome.WORKS;
        Runnable unrelated = () -> read(UNRELATED);
        return List.of(
                new Pattern("outermost", Outcome.WORKS, own -> add(SHARED)),
                new Pattern("all keys on the outermost method", Outcome.WORKS, own -> services.fenced(
                        List.of(key + own, key + SHARED), steps(unrelated, () -> add(own), this::add))),
                new Pattern("first in a transaction", Outcome.WORKS, own -> services.transaction(this::add)),
                new Pattern("after a read", byDefault, own -> services.transaction(steps(unrelated, this::add))),
                new Pattern("cart", byDefault, own -> services.transaction(steps(() -> add(own), this::add))),
                new Pattern("inside another lock", byDefault,
                        own -> services.fenced(key + own, steps(unrelated, this::add))),
                new Pattern("template after a read", byDefault, own -> services.transaction(steps(unrelated,
                        () -> locks().lock(key + SHARED).fenced().run(() -> increment(SHARED))))),
                new Pattern("after a read with REPEATABLE READ", Outcome.SNAPSHOT,
                        own -> services.repeatableRead(steps(unrelated, this::add))),
                new Pattern("after a read with READ COMMITTED", Outcome.WORKS,
                        own -> services.readCommitted(steps(unrelated, this::add))),
                new Pattern("after the same read with READ COMMITTED", Outcome.WORKS,
                        own -> services.readCommitted(steps(() -> read(SHARED), this::add))),
                new Pattern("REQUIRES_NEW after the same read", Outcome.WORKS,
                        own -> services.transaction(steps(() -> read(SHARED), this::addAnew))),
                new Pattern("with a key that REQUIRES_NEW took after a read", byDefault, own -> services.transaction(
                        steps(unrelated, () -> services.fencedAnew(key + SHARED, NOTHING), this::add))),
                new Pattern("listener", Outcome.FINISHED, own -> inListener(this::add)),
                new Pattern("transactional method in a listener", Outcome.FINISHED,
                        own -> inListener(() -> services.transaction(this::add))),
                new Pattern("listener of a rollback", Outcome.FINISHED, own -> afterRollback(this::add)),
                new Pattern("afterCommit", Outcome.FINISHED, own -> afterCommit(this::add)),
                new Pattern("REQUIRES_NEW in a listener", Outcome.WORKS, own -> inListener(this::addAnew)),
                new Pattern("REQUIRES_NEW in afterCommit", Outcome.WORKS, own -> afterCommit(this::addAnew)));
    }

    @TestFactory
    Stream<DynamicTest> eachConfirmedUpdateIsStored() {
        return patterns().stream().map(pattern -> dynamicTest(pattern.name(), () -> {
            jdbc.update("UPDATE tally SET amount = 0");
            AtomicInteger confirmed = new AtomicInteger();
            Queue<String> errors = new ConcurrentLinkedQueue<>();
            inThreads(CALLERS, caller -> IntStream.range(0, ROUNDS).forEach(round -> {
                try {
                    pattern.call().accept(caller + 2);
                    confirmed.incrementAndGet();
                } catch (RuntimeException failed) {
                    errors.add(failed + " " + NestedExceptionUtils.getMostSpecificCause(failed));
                }
            }));
            assertThat(stored()).as(pattern.name()).isEqualTo(confirmed.get());
            assertOutcome(pattern.outcome(), List.copyOf(errors));
            assertThat(jdbc.queryForList("SELECT * FROM holdfast_fence")).isEmpty();
        }));
    }

    @Test
    void lockWithoutAFenceIsRefusedAlike() {
        Runnable locked = () -> locks().lock(key).run(() -> fail("the work has run"));
        for (int round = 0; round < 100; round++) {
            assertThatThrownBy(() -> inListener(locked)).hasMessageContaining("it would join");
            assertThatThrownBy(() -> services.repeatableRead(steps(() -> read(UNRELATED), locked)))
                    .hasMessageContaining("already used a table");
        }
        assertThat(isLocked(key)).isFalse();
    }

    @Test
    void semaphoreGuardsNoDataAndIsNotRefused() {
        AtomicInteger runs = new AtomicInteger();
        Runnable limited = () -> locks().lock(key).limit(3).run(runs::incrementAndGet);
        inListener(limited);
        services.repeatableRead(steps(() -> read(UNRELATED), limited));
        assertThat(runs).hasValue(2);
    }

    @Test
    void firstCallUnderRepeatableReadRuns() {
        Assumptions.assumeFalse(DATABASE.equals("h2"), "H2 does not tell whether it has a snapshot");
        int before = stored();
        services.repeatableRead(this::add);
        assertThat(stored()).isEqualTo(before + 1);
    }

    @Test
    void failedReadCountsAsARead() {
        Assumptions.assumeTrue(DATABASE.equals("mysql"), "only for MySQL");
        assertThatThrownBy(() -> services.transaction(() -> {
            assertThatThrownBy(() -> jdbc.execute("SELECT (SELECT amount FROM tally)"))
                    .hasStackTraceContaining("more than 1 row");
            add();
        })).hasMessageContaining("already used a table");
    }

    @Test
    void readCommittedOfTheConnectionIsExempt() {
        services.transaction(() -> {
            int before = jdbc.execute(Connection::getTransactionIsolation);
            Assumptions.assumeTrue(before == Connection.TRANSACTION_REPEATABLE_READ, "it is the default");
            jdbc.execute("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED");
            read(UNRELATED);
            add();
            jdbc.execute("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ");
        });
    }

    @Test
    void cartsInOppositeOrderEndWithOneDeadlock() {
        for (boolean isAnew : List.of(false, true)) {
            Phaser both = new Phaser(2);
            Queue<RuntimeException> errors = new ConcurrentLinkedQueue<>();
            Consumer<Integer> take = row -> {
                if (isAnew) {
                    services.fencedAnew(key + row, NOTHING);
                } else {
                    add(row);
                }
            };
            inThreads(2, cart -> {
                try {
                    services.readCommitted(steps(
                            () -> take.accept(2 + cart), both::arriveAndAwaitAdvance, () -> take.accept(3 - cart)));
                } catch (RuntimeException failed) {
                    errors.add(failed);
                }
            });
            assertThat(errors).singleElement().isInstanceOf(LockException.Deadlock.class);
        }
    }

    @Test
    void suspendedTransactionKeepsItsLockWhenAnInnerOneEnds() {
        services.readCommitted(() -> {
            locks().lock(key).run(NOTHING);
            services.fencedAnew(key, () -> locks().lock(key + 2).run(NOTHING));
            assertThat(isLocked(key + 2)).isFalse();
            inAnotherThread(() -> assertThat(locks().lock(key).runIfFree(NOTHING)).isFalse());
        });
        assertThat(isLocked(key)).isFalse();
    }

    private static void assertOutcome(Outcome outcome, List<String> errors) {
        if (outcome == Outcome.WORKS) {
            assertThat(errors).isEmpty();
        } else {
            String cause = outcome == Outcome.FINISHED ? "it would join" : "already used a table";
            assertThat(errors).hasSize(CALLERS * ROUNDS).allMatch(error -> error.contains(cause));
        }
    }

    private void add() {
        add(SHARED);
    }

    private void add(int row) {
        services.fenced(key + row, () -> increment(row));
    }

    private void addAnew() {
        services.fencedAnew(key + SHARED, () -> increment(SHARED));
    }

    private void increment(int row) {
        write(row, read(row) + 1);
    }

    private int stored() {
        return jdbc.queryForObject("SELECT amount FROM tally WHERE id = " + SHARED, Integer.class);
    }

    private LockTemplate locks() {
        return context.getBean(LockTemplate.class);
    }

    private void inListener(Runnable work) {
        rethrowing(work, caught -> services.transaction(() -> context.publishEvent(new Committed(caught))));
    }

    private void afterRollback(Runnable work) {
        rethrowing(work, caught -> assertThatThrownBy(() -> services.transaction(() -> {
            context.publishEvent(new RolledBack(caught));
            throw new ArithmeticException();
        })).isInstanceOf(ArithmeticException.class));
    }

    private void afterCommit(Runnable work) {
        services.transaction(() -> TransactionSynchronizationManager.registerSynchronization(
                new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                        work.run();
                    }
                }));
    }

    /** Spring only logs the exception of a listener. */
    private static void rethrowing(Runnable work, Consumer<Runnable> caller) {
        RuntimeException[] error = {new IllegalStateException("the listener has not run")};
        caller.accept(() -> {
            try {
                work.run();
                error[0] = null;
            } catch (RuntimeException failed) {
                error[0] = failed;
            }
        });
        if (error[0] != null) {
            throw error[0];
        }
    }

    private static Runnable steps(Runnable... steps) {
        return () -> Stream.of(steps).forEach(Runnable::run);
    }
}
