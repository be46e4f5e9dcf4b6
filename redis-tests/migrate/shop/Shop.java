package shop;

import com.baomidou.lock.annotation.Lock4j;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.concurrent.atomic.AtomicInteger;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.redis.spring.RedisLockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.redisson.api.RFencedLock;
import org.redisson.api.RedissonClient;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingClass;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.context.annotation.Bean;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.cache.RedisCacheWriter;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** A shop that counts in the files of its working directory. It runs until its input ends, and then prints its jobs. */
@SpringBootApplication
@EnableCaching
@EnableScheduling
@EnableSchedulerLock(defaultLockAtMostFor = "5m")
public class Shop {
    static final AtomicInteger JOBS = new AtomicInteger();

    public static void main(String[] arguments) throws IOException {
        try (var context = SpringApplication.run(Shop.class, arguments)) {
            System.out.println("the shop is ready");
            System.in.readAllBytes();
        }
        System.out.println("jobs: " + JOBS);
    }

    /** The shop before it follows the guide, whose class replaces this bean. */
    @Bean
    @ConditionalOnMissingClass("shop.LockConfiguration")
    LockProvider sharedLockProvider(RedisConnectionFactory redis) {
        return new RedisLockProvider(redis);
    }

    /** By default, Spring evicts in the background, so a customer could not tell a late eviction from a lost one. */
    @Bean
    RedisCacheManager cacheManager(RedisConnectionFactory redis) {
        return RedisCacheManager.builder(RedisCacheWriter.create(redis, writer -> writer.immediateWrites())).build();
    }

    static long read(String name) throws IOException {
        return Long.parseLong(Files.readString(Path.of(name)));
    }

    /** Replaces the number in a file, with one more if `value` is null. Throws if another thread does that too. */
    static void write(String name, Long value) throws IOException, InterruptedException {
        Path next = Files.createFile(Path.of(name + ".next"));
        long old = read(name);
        if (value != null && value <= old) {
            throw new IllegalStateException("the token " + value + " follows " + old);
        }
        Thread.sleep(5);
        Files.writeString(next, String.valueOf(value == null ? old + 1 : value));
        Files.move(next, Path.of(name), StandardCopyOption.ATOMIC_MOVE);
    }

    @RestController
    public static class Pages {
        private final RedissonClient redisson;

        Pages(RedissonClient redisson) {
            this.redisson = redisson;
        }

        @GetMapping("/order")
        @Lock4j(name = "orders", acquireTimeout = 60_000)
        public void order() throws Exception {
            write("orders", null);
        }

        @GetMapping("/pay")
        public void pay() throws Exception {
            RFencedLock lock = redisson.getFencedLock("payments:1");
            long token = lock.lockAndGetToken();
            try {
                write("token", token);
            } finally {
                lock.unlock();
            }
        }

        @GetMapping("/visit")
        public int visit(HttpSession session) {
            int visits = session.getAttribute("visits") instanceof Integer earlier ? earlier + 1 : 1;
            session.setAttribute("visits", visits);
            return visits;
        }

        @GetMapping("/price")
        @Cacheable("prices")
        public long price() throws IOException {
            return read("price");
        }

        @GetMapping("/raise")
        @CacheEvict(cacheNames = "prices", allEntries = true)
        public void raise() throws Exception {
            write("price", null);
        }

        @Scheduled(fixedDelay = 200)
        @SchedulerLock(name = "settle")
        public void settle() throws Exception {
            write("jobs", null);
            JOBS.incrementAndGet();
        }
    }
}
