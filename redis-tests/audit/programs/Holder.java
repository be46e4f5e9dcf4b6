import java.time.Duration;
import java.util.ConcurrentModificationException;
import java.util.Scanner;
import java.util.concurrent.TimeUnit;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.provider.redis.spring.RedisLockProvider;
import org.redisson.Redisson;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;

/** Holds locks of a Java framework. See frameworks.py for its arguments and its input. */
class Holder {
    interface Framework {
        /** Returns the release, or null if the lock is busy. */
        Runnable take(String key, Duration lease) throws InterruptedException;
    }

    public static void main(String[] arguments) throws InterruptedException {
        int port = Integer.parseInt(arguments[1]);
        var framework = switch (arguments[0]) {
            case "redisson" -> redisson(port);
            case "registry" -> registry(port);
            default -> shedLock(port, arguments[0]);
        };

        Runnable release = null;
        for (var input = new Scanner(System.in); input.hasNext();) {
            if (input.next().equals("take")) {
                release = framework.take(input.next(), Duration.ofSeconds(input.nextInt()));
                System.out.println(release != null);
                continue;
            }
            try {
                release.run();
            } catch (IllegalMonitorStateException | ConcurrentModificationException lost) {
                System.err.println(lost);
            }
            System.out.println("released");
        }
    }

    static Framework redisson(int port) {
        var config = new Config();
        config.useSingleServer().setAddress("redis://127.0.0.1:" + port).setTimeout(60_000);
        var client = Redisson.create(config);
        return (key, lease) -> {
            var lock = client.getLock(key);
            boolean isHeld = lease.isZero() ? lock.tryLock() : lock.tryLock(0, lease.toSeconds(), TimeUnit.SECONDS);
            return isHeld ? lock::unlock : null;
        };
    }

    static Framework registry(int port) {
        var registry = new RedisLockRegistry(connections(port), "shop");
        return (key, lease) -> {
            var lock = registry.obtain(key);
            return lock.tryLock(Duration.ZERO, lease) ? lock::unlock : null;
        };
    }

    static Framework shedLock(int port, String variant) {
        var provider = variant.equals("shedlock_safe")
            ? new RedisLockProvider.Builder(connections(port)).safeUpdate(true).build()
            : new RedisLockProvider(connections(port));
        return (key, lease) -> {
            var atLeast = variant.equals("shedlock_at_least") ? lease.dividedBy(2) : Duration.ZERO;
            var lock = provider.lock(new LockConfiguration(ClockProvider.now(), key, lease, atLeast));
            return lock.isPresent() ? lock.get()::unlock : null;
        };
    }

    static JedisConnectionFactory connections(int port) {
        var factory = new JedisConnectionFactory(new RedisStandaloneConfiguration("127.0.0.1", port));
        factory.afterPropertiesSet();
        factory.start();
        return factory;
    }
}
