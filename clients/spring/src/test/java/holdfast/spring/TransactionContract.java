package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.awaitility.Awaitility.await;

import holdfast.lock.LockClient;
import holdfast.lock.LockException;
import holdfast.lock.LossReason;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.dao.QueryTimeoutException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** What holds for JDBC and for JPA. SPRING_DATASOURCE_URL selects another database than H2. */
abstract class TransactionContract extends WithServer {
    ConfigurableApplicationContext context;
    JdbcTemplate jdbc;
    Methods methods;
    LockTemplate locks;

    static class Methods {
        @Transactional
        @DistributedLock(key = "#key")
        void locked(String key, Runnable work) {
            work.run();
        }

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

        @DistributedLock(key = "#key", fenced = true)
        @Transactional(propagation = Propagation.NOT_SUPPORTED)
        void fencedSteps(String key, Runnable work) {
            work.run();
        }

        @Transactional(propagation = Propagation.REQUIRES_NEW)
        void transaction(Runnable work) {
            work.run();
        }
    }

    abstract Class<?> configuration();

    /** Reads the counter, runs {@code between}, and writes the next number. */
    abstract void increment(Runnable between);

    @BeforeAll
    void start() {
        String database = System.getenv().getOrDefault("SPRING_DATASOURCE_URL", "jdbc:h2").split(":")[1];
        context = application(configuration(), Methods.class).properties("spring.sql.init.mode=always",
                "spring.sql.init.schema-locations=classpath:holdfast/fence-" + database + ".sql",
                "spring.jpa.hibernate.ddl-auto=none", "spring.datasource.hikari.connection-timeout=120000").run();
        jdbc = context.getBean(JdbcTemplate.class);
        methods = context.getBean(Methods.class);
        locks = context.getBean(LockTemplate.class);
        jdbc.execute("CREATE TABLE IF NOT EXISTS counter (id INT PRIMARY KEY, amount INT)");
    }

    @AfterAll
    void stop() {
        Optional.ofNullable(context).ifPresent(ConfigurableApplicationContext::close);
    }

    @BeforeEach
    void reset() {
        jdbc.batchUpdate("DELETE FROM holdfast_fence", "DELETE FROM counter", "INSERT INTO counter VALUES (1, 0)");
    }

    @AfterEach
    void nothingIsLeft() {
        assertThat(rows()).isZero();
        await().pollDelay(Duration.ZERO).atMost(PATIENCE).until(() -> !isLocked(key));
    }

    @Test
    void eachConfirmedIncrementIsStored() {
        List<Runnable> ways = List.of(
                () -> methods.locked(key, this::increment),
                () -> methods.fenced(key, this::increment),
                () -> locks.lock(key).fenced().run(this::increment),
                () -> methods.transaction(() -> methods.locked(key, this::increment)),
                () -> methods.transaction(() -> methods.fenced(key, this::increment)),
                () -> methods.transaction(() -> locks.lock(key).run(this::increment)));
        ways.forEach(way -> inThreads(32, number -> way.run()));
        assertThat(stored()).isEqualTo(32 * ways.size());
    }

    @Test
    void lockLastsAndIsReentrantUntilTheRollbackOfTheCaller() {
        assertThatThrownBy(() -> methods.transaction(() -> {
            methods.fenced(key, this::increment);
            assertThat(isLocked(key)).isTrue();
            methods.fenced(key, this::increment);
            throw new ArithmeticException();
        })).isInstanceOf(ArithmeticException.class);
        assertThat(stored()).isZero();
    }

    @Test
    void knownLossRollsBack() {
        Runnable losing = () -> methods.locked(key, () -> increment(() ->
                CurrentLock.hold().markLost(LossReason.NO_SERVER)));
        assertThatThrownBy(losing::run).isInstanceOf(LockException.Lost.class);
        assertThatThrownBy(() -> methods.transaction(losing)).isInstanceOf(LockException.Lost.class);
        assertThat(stored()).isZero();
    }

    @Test
    void withoutAFenceAPausedHolderOverwritesItsSuccessor() {
        methods.locked(key, () -> increment(this::pause));
        assertThat(stored()).isOne();
    }

    @Test
    void pausedHolderCannotCommit() {
        Runnable paused = () -> increment(this::pause);
        assertFenced(() -> methods.fenced(key, paused));
        assertFenced(() -> methods.fenced(List.of("a" + key, key), paused));
        assertFenced(() -> locks.lock(key).fenced().run(paused));
        assertFenced(() -> methods.fencedSteps(key, () -> methods.transaction(paused)));
        assertFenced(() -> methods.transaction(() -> methods.fencedAnew(key, paused)));
        assertFenced(() -> locks.lock(key).run(() -> methods.fenced(key, paused)));
        assertFenced(() -> methods.fenced(key, () -> {
            paused.run();
            methods.fenced(key, NOTHING);
        }));
    }

    @Test
    void successorWaitsForTheTransactionInWhichTheFenceBegan() {
        List<CompletableFuture<Void>> successor = new ArrayList<>();
        methods.transaction(() -> methods.fenced(key, () -> increment(() -> {
            expire(key);
            successor.add(CompletableFuture.runAsync(() -> methods.fenced(key, this::increment), threads));
            await().atMost(PATIENCE).until(() -> isLocked(key) || successor.get(0).isDone());
        })));
        successor.get(0).join();
        assertThat(stored()).isEqualTo(2);
    }

    @Test
    void higherTokenRefusesTheCallAndLowerOneIsReplaced() {
        jdbc.update("INSERT INTO holdfast_fence VALUES (?, ?)", key, Long.MAX_VALUE);
        AtomicBoolean hasRun = new AtomicBoolean();
        assertThatThrownBy(() -> methods.fenced(key, () -> hasRun.set(true))).isInstanceOf(LockException.Lost.class);
        assertThat(hasRun).isFalse();
        assertThat(jdbc.update("UPDATE holdfast_fence SET token = 1")).isOne();
        methods.fenced(key, NOTHING);
    }

    @Test
    void committedCallReturnsAlthoughItsReleaseFindsNoLock() {
        methods.fenced(key, () -> increment(() -> expire(key)));
        assertThat(stored()).isOne();
    }

    @Test
    void similarAndLongKeysHaveTheirOwnRows() {
        List<String> keys = List.of(key, key.toUpperCase(), key + " ", key + "\0", key.repeat(9), key.repeat(10));
        methods.fenced(keys, () -> assertThat(rows()).isEqualTo(keys.size()));
    }

    @Test
    void transactionThatTheFenceCannotGuardIsRefused() {
        assertThatThrownBy(() -> methods.transaction(() -> methods.fenced(key, () ->
                methods.transaction(this::increment)))).hasMessageContaining("second transaction");
        assertThatThrownBy(() -> methods.transaction(() -> {
            methods.fenced(key, NOTHING);
            methods.fencedAnew(key, this::increment);
        })).hasMessageContaining("second transaction");
        assertThat(stored()).isZero();
    }

    @Test
    void timeoutOfTheTransactionDoesNotBypassTheFence() {
        assertThatThrownBy(() -> methods.fenced(key, () -> {
            increment();
            ((ConnectionHolder) TransactionSynchronizationManager.getResource(jdbc.getDataSource()))
                    .setTimeoutInMillis(-1);
        })).isInstanceOf(QueryTimeoutException.class);
        assertThat(stored()).isZero();
    }

    @Test
    void releaseOfAPlainHoldBeforeTheCommitRollsBack() {
        Lock plain = context.getBean(LockClient.class).getLock(key);
        assertThatThrownBy(() -> methods.transaction(() -> {
            plain.lock();
            increment();
            plain.unlock();
        })).hasMessageContaining("released before the commit");
        assertThat(stored()).isZero();

        plain.lock();
        methods.transaction(() -> {
            increment();
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    plain.unlock();
                }
            });
        });
        assertThat(stored()).isOne();
    }

    void increment() {
        increment(Thread::yield);
    }

    int stored() {
        return jdbc.queryForObject("SELECT amount FROM counter", Integer.class);
    }

    private int rows() {
        return jdbc.queryForObject("SELECT COUNT(*) FROM holdfast_fence", Integer.class);
    }

    /** The lease ends, and other holders add two. */
    private void pause() {
        expire(key);
        inThreads(2, number -> methods.fenced(key, this::increment));
    }

    private void assertFenced(Runnable call) {
        int before = stored();
        assertThatThrownBy(call::run).isInstanceOfSatisfying(LockException.Lost.class,
                lost -> assertThat(lost.reason()).isEqualTo(LossReason.FENCED));
        assertThat(stored()).isEqualTo(before + 2);
    }
}
