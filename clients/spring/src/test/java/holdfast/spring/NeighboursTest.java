package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.mockito.Mockito.mock;

import holdfast.lock.LockClient;
import holdfast.lock.LockException;
import holdfast.lock.LockOptions;
import holdfast.lock.LossReason;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.context.runner.WebApplicationContextRunner;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.cache.concurrent.ConcurrentMapCacheManager;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.http.HttpStatus;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.resilience.annotation.EnableResilientMethods;
import org.springframework.retry.annotation.Backoff;
import org.springframework.retry.annotation.EnableRetry;
import org.springframework.retry.annotation.Retryable;
import org.springframework.test.web.servlet.request.MockMvcRequestBuilders;
import org.springframework.test.web.servlet.setup.MockMvcBuilders;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.bind.annotation.RestControllerAdvice;
import org.springframework.web.servlet.config.annotation.EnableWebMvc;
import reactor.core.publisher.Mono;

/** The annotation beside other annotations and libraries, and what it cannot guard among them. */
class NeighboursTest extends WithServer {
    static class Methods {
        @Retryable(backoff = @Backoff(1))
        @DistributedLock(key = "#key", waitFor = "0")
        void retried(String key, Runnable work) {
            work.run();
        }

        @org.springframework.resilience.annotation.Retryable(delay = 1)
        @DistributedLock(key = "#key", waitFor = "0")
        void retriedBySpring(String key, Runnable work) {
            work.run();
        }

        @Cacheable("prices")
        @DistributedLock(key = "#key", waitFor = "0")
        String cached(String key) {
            return "9.99";
        }

        @DistributedLock(key = "'articles:' + #ids")
        void concatenated(Object ids) {}

        @DistributedLock(key = "#key")
        Object generic(String key, Object result) {
            return result;
        }
    }

    static class Fenced {
        @Transactional
        @DistributedLock(key = "'articles:' + #ids", fenced = true)
        Object call(Object ids, Object result) {
            return result;
        }
    }

    @EnableRetry
    @EnableCaching
    @EnableResilientMethods
    static class DefaultOrder {}

    @EnableRetry(order = 1000)
    @EnableCaching(order = 1000)
    static class Outside {}

    @EnableWebMvc
    @RestController
    static class Web {
        @GetMapping("/pay")
        @DistributedLock(key = "'web'", waitFor = "0")
        void pay() {}
    }

    @RestControllerAdvice
    static class OwnStatus {
        @ExceptionHandler(LockException.class)
        @ResponseStatus(HttpStatus.TOO_MANY_REQUESTS)
        void handle() {}
    }

    @Test
    void retryDoesNotRunTheBodyUnderALostLock() {
        ordered(DefaultOrder.class).run(context -> {
            AtomicInteger runs = new AtomicInteger();
            assertThatThrownBy(() -> context.getBean(Methods.class).retried(key, () -> {
                runs.incrementAndGet();
                lose();
            })).isInstanceOf(LockException.Lost.class);
            assertThat(runs).hasValue(1);
        });
    }

    @Test
    void retryOfSpringItselfLocksForEachAttempt() {
        ordered(DefaultOrder.class).run(context -> {
            List<Long> tokens = new ArrayList<>();
            context.getBean(Methods.class).retriedBySpring(key, () -> {
                tokens.add(CurrentLock.token());
                if (tokens.size() == 1) {
                    lose();
                }
            });
            assertThat(tokens).hasSize(2).doesNotHaveDuplicates();
        });
    }

    @Test
    void retryAndCacheCanBeOrderedOutsideOfTheLock() {
        ordered(Outside.class).run(context -> {
            Methods methods = context.getBean(Methods.class);
            List<Long> tokens = new ArrayList<>();
            methods.retried(key, () -> {
                tokens.add(CurrentLock.token());
                if (tokens.size() == 1) {
                    lose();
                }
            });
            assertThat(tokens).hasSize(2).doesNotHaveDuplicates();
            methods.cached(key);
            whileBusy(context, key, () -> assertThat(methods.cached(key)).isEqualTo("9.99"));
        });
    }

    @Test
    void propertyMovesTheLockAroundThem() {
        ordered(Outside.class).withPropertyValues("holdfast.order=999").run(context -> {
            Methods methods = context.getBean(Methods.class);
            methods.cached(key);
            whileBusy(context, key,
                    () -> assertThatThrownBy(() -> methods.cached(key)).isInstanceOf(LockException.Busy.class));
        });
    }

    @Test
    void ownerEndsWithTheNameOfTheOutermostCall() {
        starter().withUserConfiguration(Methods.class).run(context -> {
            Runnable ofMethod = () -> assertThat(CurrentLock.hold().owner()).endsWith(" Methods.retried");
            LockTemplate locks = context.getBean(LockTemplate.class);
            context.getBean(Methods.class).retried(key, ofMethod);
            context.getBean(Methods.class).retried(key, () -> locks.lock(key + 2).run(ofMethod));
            assertThat(locks.lock(key).name("given").call(() -> CurrentLock.hold().owner())).endsWith(" given");
        });
    }

    @Test
    void defaultWaitAppliesUnlessTheCallHasItsOwn() {
        starter().withPropertyValues("holdfast.wait-for=10ms").run(context -> {
            LockTemplate locks = context.getBean(LockTemplate.class);
            CompletableFuture<Void> patient = locks.lock(key).call(() -> {
                CompletableFuture<Void> waiting = CompletableFuture.runAsync(
                        () -> locks.lock(key).waitFor(Duration.ofMinutes(4)).run(NOTHING), threads);
                inAnotherThread(() -> assertThatThrownBy(() -> locks.lock(key).run(NOTHING))
                        .isInstanceOf(LockException.Busy.class));
                return List.of(waiting);
            }).get(0);
            patient.join();
        });
    }

    @Test
    void busyLockIsAConflictUnlessTheApplicationMapsIt() {
        WebApplicationContextRunner web = new WebApplicationContextRunner().withUserConfiguration(Web.class)
                .withConfiguration(AutoConfigurations.of(HoldfastAutoConfiguration.class));
        assertStatus(web, 409);
        assertStatus(web.withUserConfiguration(OwnStatus.class), 429);
    }

    @Test
    void springDataStaysOnJedisUnlessLettuceIsConfigured() {
        assertThat(redisClient("other=1")).isEqualTo("jedis");
        assertThat(redisClient("spring.data.redis.client-type=lettuce")).isEqualTo("lettuce");
        assertThat(redisClient("spring.data.redis.lettuce.pool.max-active=9")).isNull();
    }

    @Test
    void collectionInAKeyAndUnfinishedResultFailWithAndWithoutAFence() {
        starter().withUserConfiguration(DataSourcesTest.Transactions.class, Methods.class, Fenced.class)
                .withBean(DataSourceTransactionManager.class, DataSourcesTest.h2(true)).run(context -> {
                    Fenced fenced = context.getBean(Fenced.class);
                    assertThatThrownBy(() -> fenced.call(List.of(1, 2), null)).hasMessageContaining("projection");
                    for (Object result : List.of(Mono.just(1), new CompletableFuture<>())) {
                        assertThatThrownBy(() -> fenced.call(key, result)).hasMessageContaining("goes on after");
                    }
                    fenced.call(key, CompletableFuture.completedFuture(1));
                    Methods plain = context.getBean(Methods.class);
                    assertThatThrownBy(() -> plain.concatenated(List.of(1, 2))).hasMessageContaining("projection");
                    assertThatThrownBy(() -> plain.generic(key, Mono.just(1))).hasMessageContaining("goes on after");
                });
    }

    @Test
    void mockedClientFailsInsteadOfSkipping() {
        starter().withBean(LockClient.class, () -> mock(LockClient.class)).run(context -> {
            LockCall call = context.getBean(LockTemplate.class).lock(key);
            assertThatThrownBy(() -> call.run(NOTHING)).hasMessageContaining("is a mock");
            assertThatThrownBy(() -> call.runIfFree(NOTHING)).hasMessageContaining("@WithHoldfastServer");
        });
    }

    private static ApplicationContextRunner ordered(Class<?> order) {
        return starter().withUserConfiguration(order, Methods.class).withBean(ConcurrentMapCacheManager.class);
    }

    private static void lose() {
        CurrentLock.hold().markLost(LossReason.NO_SERVER);
        CurrentLock.check();
    }

    private void whileBusy(ConfigurableApplicationContext context, String name, Runnable work) {
        context.getBean(LockTemplate.class).lock(name).run(() -> inAnotherThread(work));
    }

    private void assertStatus(WebApplicationContextRunner web, int status) {
        web.run(context -> context.getBean(LockClient.class).withLock("web", LockOptions.exclusive().independent(),
                hold -> assertThat(MockMvcBuilders.webAppContextSetup(context).build()
                        .perform(MockMvcRequestBuilders.get("/pay")).andReturn().getResponse().getStatus())
                        .isEqualTo(status)));
    }

    private static String redisClient(String property) {
        try (ConfigurableApplicationContext context = application(Object.class).properties(property).run()) {
            return context.getEnvironment().getProperty("spring.data.redis.client-type");
        }
    }
}
