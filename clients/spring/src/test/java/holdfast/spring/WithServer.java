package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.lettuce.core.RedisClient;
import io.lettuce.core.api.sync.RedisCommands;
import java.time.Duration;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.IntConsumer;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.Timeout;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;

/** Tests on the server in HOLDFAST_URL. redis-tests/spring runs them with each version of Boot and each database. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
@Timeout(300)
abstract class WithServer {
    static final String URL = System.getenv("HOLDFAST_URL");
    static final Duration PATIENCE = Duration.ofSeconds(60);
    static final Runnable NOTHING = () -> {};

    final ExecutorService threads = Executors.newCachedThreadPool();
    /** Another one for each test. */
    String key;

    private RedisClient redis;
    private RedisCommands<String, String> server;

    @BeforeAll
    void connect() {
        Assumptions.assumeTrue(URL != null, "HOLDFAST_URL names no server");
        redis = RedisClient.create(URL);
        server = redis.connect().sync();
    }

    @BeforeEach
    void chooseKey() {
        key = "schlüssel:" + UUID.randomUUID();
    }

    @AfterAll
    void disconnect() {
        threads.shutdownNow();
        Optional.ofNullable(redis).ifPresent(RedisClient::shutdown);
    }

    static SpringApplicationBuilder application(Class<?>... sources) {
        return new SpringApplicationBuilder(sources).properties("spring.main.banner-mode=off", "holdfast.ttl=10m",
                "spring.main.web-application-type=none", "logging.level.root=warn");
    }

    /** An application with no other auto-configuration than the starter's. */
    static ApplicationContextRunner starter() {
        return new ApplicationContextRunner().withConfiguration(AutoConfigurations.of(HoldfastAutoConfiguration.class));
    }

    boolean isLocked(String name) {
        return server.exists(name) == 1;
    }

    /** As after a pause, the lock is gone and its holder does not know it. */
    void expire(String name) {
        assertThat(server.del(name)).isOne();
    }

    void inAnotherThread(Runnable work) {
        CompletableFuture.runAsync(work, threads).join();
    }

    void inThreads(int count, IntConsumer work) {
        IntStream.range(0, count).mapToObj(number -> CompletableFuture.runAsync(() -> work.accept(number), threads))
                .toList().forEach(CompletableFuture::join);
    }
}
