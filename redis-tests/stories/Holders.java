import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.atomic.AtomicInteger;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.client.RedisException;
import org.redisson.config.Config;

/**
 * One client of Redisson holds locks, and its watchdog renews them. A second client tries to take them all the time.
 * Arguments: the port, the number of locks, the lease in milliseconds, and the password, which may be empty.
 *
 * <p>It prints "ready" when it holds the locks. After a line of input it prints how many locks the first client could
 * release, how often the second one was refused, and how often it got a lock.
 */
class Holders {
    static volatile boolean ends;

    static RedissonClient connect(String[] arguments) {
        var config = new Config().setPassword(arguments[3].isEmpty() ? null : arguments[3]);
        config.setLockWatchdogTimeout(Long.parseLong(arguments[2]));
        config.useSingleServer().setAddress("redis://127.0.0.1:" + arguments[0]);
        return Redisson.create(config);
    }

    public static void main(String[] arguments) throws Exception {
        int count = Integer.parseInt(arguments[1]);
        RedissonClient holder = connect(arguments), rival = connect(arguments);
        for (int number = 0; number < count; number++) {
            holder.getLock("lock:" + number).lock();
        }
        AtomicInteger refused = new AtomicInteger(), taken = new AtomicInteger();
        var attempts = new Thread(() -> {
            for (int number = 0; !ends; number = (number + 1) % count) {
                try {
                    (rival.getLock("lock:" + number).tryLock() ? taken : refused).incrementAndGet();
                } catch (RedisException error) {
                    // No server has the address for a moment.
                }
                java.util.concurrent.locks.LockSupport.parkNanos(2_000_000);
            }
        });
        attempts.start();
        System.out.println("ready");
        new BufferedReader(new InputStreamReader(System.in)).readLine();
        ends = true;
        attempts.join();
        int released = 0;
        for (int number = 0; number < count; number++) {
            try {
                holder.getLock("lock:" + number).unlock();
                released++;
            } catch (IllegalMonitorStateException error) {
                // The lock was lost.
            }
        }
        System.out.println(released + " " + refused + " " + taken);
        System.exit(0);
    }
}
