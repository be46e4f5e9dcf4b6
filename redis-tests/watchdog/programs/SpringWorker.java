import java.util.Scanner;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisClientConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceClientConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.integration.redis.util.RedisLockRegistry;

/** Takes and releases a lock of Spring Integration as workers.py describes, while a cache uses the same pool. */
public class SpringWorker {
    static RedisConnectionFactory connect(String driver, int port, String name) {
        var server = new RedisStandaloneConfiguration("127.0.0.1", port);
        if (driver.equals("jedis")) {
            var pool = new JedisConnectionFactory(
                    server, JedisClientConfiguration.builder().clientName(name).usePooling().build());
            pool.afterPropertiesSet();
            return pool;
        }
        var shared = new LettuceConnectionFactory(
                server, LettuceClientConfiguration.builder().clientName(name).build());
        shared.afterPropertiesSet();
        return shared;
    }

    public static void main(String[] arguments) {
        var connections = connect(arguments[0], Integer.parseInt(arguments[1]), arguments[2]);
        var cache = new StringRedisTemplate(connections).opsForValue();
        Executors.newScheduledThreadPool(1).scheduleWithFixedDelay(() -> cache.get("page"), 0, 1, TimeUnit.SECONDS);

        var registry = new RedisLockRegistry(connections, "job", 1000);
        for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
            Lock lock = registry.obtain(input.next().substring("job:".length()));
            lock.lock();
            System.out.println("locked");

            input.next();
            try {
                lock.unlock();
                System.out.println("released");
            } catch (RuntimeException lost) {
                System.out.println("lost");
            }
        }
    }
}
