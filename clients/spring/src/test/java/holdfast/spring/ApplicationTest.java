package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.awaitility.Awaitility.await;

import holdfast.lock.LockException;
import holdfast.lock.LockListener;
import io.micrometer.core.instrument.MeterRegistry;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.Lock;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.autoconfigure.ssl.SslAutoConfiguration;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.ClassUtils;

/** The starter among the other parts of an application. */
class ApplicationTest extends WithServer {
    private ConfigurableApplicationContext context;

    @EnableAutoConfiguration
    static class Application {}

    @EnableScheduling
    static class Job {
        static final AtomicInteger RUNS = new AtomicInteger();

        @Scheduled(fixedDelay = 20)
        @DistributedLock(key = "'${job}'", holdAtLeast = "10m", onBusy = OnBusy.SKIP)
        void run() {
            RUNS.incrementAndGet();
        }
    }

    @BeforeAll
    void start() {
        context = application(Application.class, AnnotationTest.Methods.class).run();
    }

    @AfterAll
    void stop() {
        Optional.ofNullable(context).ifPresent(ConfigurableApplicationContext::close);
    }

    @Test
    void metersAreTaggedWithNamesAndNotWithKeys() {
        AnnotationTest.Methods methods = context.getBean(AnnotationTest.Methods.class);
        assertThatThrownBy(() -> context.getBean(LockTemplate.class).lock(key).name("given").run(() -> {
            inAnotherThread(() -> methods.optional(key));
            expire(key);
        })).isInstanceOf(LockException.Lost.class);
        MeterRegistry meters = context.getBean(MeterRegistry.class);
        await().atMost(PATIENCE).ignoreExceptions().until(() ->
                meters.get("holdfast.lock.lost").tags("name", "given", "reason", "deleted").counter().count() == 1);
        assertThat(meters.get("holdfast.lock.wait").tag("name", "given").timer().count()).isOne();
        assertThat(meters.get("holdfast.lock.hold").tag("name", "given").timer().count()).isOne();
        assertThat(meters.get("holdfast.lock.refused").tags("name", "Methods.optional", "reason", "busy")
                .counter().count()).isOne();
        assertThat(meters.getMeters()).noneMatch(meter -> meter.getId().toString().contains(key));
    }

    @Test
    void healthFollowsTheServer() {
        await().atMost(PATIENCE).until(() -> health(context).startsWith("UP"));
        starter().withPropertyValues("holdfast.username=nobody", "holdfast.password=secret").run(denied -> {
            assertThat(health(denied)).startsWith("DOWN").doesNotContain("secret");
            assertThatThrownBy(() -> denied.getBean(LockTemplate.class).lock(key).runIfFree(NOTHING))
                    .isInstanceOf(LockException.Denied.class);
        });
        starter().withPropertyValues("management.health.holdfast.enabled=false")
                .run(without -> assertThat(without).doesNotHaveBean("holdfastHealthIndicator"));
    }

    @Test
    void propertiesHaveMetadata() throws IOException {
        var files = context.getResources("classpath*:META-INF/spring-configuration-metadata.json");
        assertThat(files).anySatisfy(file -> assertThat(file.getContentAsString(StandardCharsets.UTF_8))
                .contains("holdfast.url", "holdfast.ssl.bundle", "Text before each key."));
    }

    @Test
    void prefixIsBeforeEachKey() {
        starter().withPropertyValues("holdfast.key-prefix=app:").run(other ->
                assertThat(other.getBean(LockTemplate.class).lock(key).call(() -> isLocked("app:" + key))).isTrue());
    }

    @Test
    @EnabledIfEnvironmentVariable(named = "TLS_ADDRESS", matches = ".+")
    void bundleGivesTheCertificates() {
        String bundle = "spring.ssl.bundle.pem.locks.";
        String files = "=file:" + System.getenv("TLS_FILES");
        starter().withConfiguration(AutoConfigurations.of(SslAutoConfiguration.class))
                .withPropertyValues("holdfast.url=" + System.getenv("TLS_ADDRESS"), "holdfast.ssl.bundle=locks",
                        bundle + "truststore.certificate" + files + "/ca.crt",
                        bundle + "keystore.certificate" + files + "/client.crt",
                        bundle + "keystore.private-key" + files + "/client.key")
                .run(tls -> assertThat(tls.getBean(LockTemplate.class).lock(key).call(() -> isLocked(key))).isTrue());
    }

    @Test
    void shortJobRunsOnOneInstance() {
        CountDownLatch refusals = new CountDownLatch(10);
        ApplicationContextRunner instance = starter().withUserConfiguration(Job.class).withPropertyValues("job=" + key);
        instance.run(first -> instance.withBean(LockListener.class, () -> event -> refusals.countDown())
                .run(second -> refusals.await()));
        assertThat(Job.RUNS).hasValue(1);
        assertThat(isLocked(key)).isTrue();
    }

    @Test
    void shedLockKeepsItsShortestHold() {
        DefaultLockingTaskExecutor jobs = new DefaultLockingTaskExecutor(context.getBean(LockProvider.class));
        List<Integer> runs = new ArrayList<>();
        for (int minutes : List.of(0, 10, 5)) {
            jobs.executeWithLock((Runnable) () -> runs.add(minutes),
                    new LockConfiguration(Instant.now(), key, Duration.ofMinutes(10), Duration.ofMinutes(minutes)));
        }
        assertThat(runs).containsExactly(0, 10);
    }

    @Test
    void shedLockOutlastsTheTransactionAroundIt() {
        DefaultLockingTaskExecutor jobs = new DefaultLockingTaskExecutor(context.getBean(LockProvider.class));
        new TransactionTemplate(context.getBean(PlatformTransactionManager.class)).executeWithoutResult(status -> {
            jobs.executeWithLock(NOTHING, new LockConfiguration(Instant.now(), key, PATIENCE, Duration.ZERO));
            assertThat(isLocked("shedlock:" + key)).isTrue();
        });
        assertThat(isLocked("shedlock:" + key)).isFalse();
    }

    @Test
    void taskThatAnExecutorAwaitsCanStillLock() {
        ThreadPoolTaskExecutor executor = new ThreadPoolTaskExecutor();
        executor.setWaitForTasksToCompleteOnShutdown(true);
        executor.setAwaitTerminationMillis(PATIENCE.toMillis());
        starter().withBean(ThreadPoolTaskExecutor.class, () -> executor).run(closing -> {
            LockTemplate locks = closing.getBean(LockTemplate.class);
            Future<Boolean> task = executor.submit(() -> {
                await().atMost(PATIENCE).until(executor.getThreadPoolExecutor()::isShutdown);
                return locks.lock(key).call(() -> isLocked(key));
            });
            closing.close();
            assertThat(task.get()).isTrue();
        });
    }

    @Test
    void shutdownWaitsForAnOpenHold() {
        starter().run(closing -> {
            LockTemplate locks = closing.getBean(LockTemplate.class);
            locks.lock(key).call(() -> {
                Future<?> closed = threads.submit(() -> closing.close());
                await().atMost(PATIENCE).untilAsserted(() -> assertThatThrownBy(() -> locks.lock(key + 2).run(NOTHING))
                        .isInstanceOf(LockException.Closed.class));
                CurrentLock.check();
                assertThat(closed.isDone()).isFalse();
                return List.of(closed);
            }).get(0).get();
        });
        assertThat(isLocked(key)).isFalse();
    }

    @Test
    void starterOfRedissonSharesTheLocks() throws Exception {
        Assumptions.assumeTrue(ClassUtils.isPresent("org.redisson.Redisson", null), "without Redisson");
        Object redisson = context.getBean("redisson");
        Lock theirs = (Lock) redisson.getClass().getMethod("getLock", String.class).invoke(redisson, key);
        LockCall ours = context.getBean(LockTemplate.class).lock(key);
        ours.run(() -> assertThat(theirs.tryLock()).isFalse());
        theirs.lock();
        assertThat(ours.runIfFree(NOTHING)).isFalse();
        theirs.unlock();
    }

    private static String health(BeanFactory beans) {
        return beans.getBean("holdfastHealthIndicator", HealthIndicator.class).health().toString();
    }
}
