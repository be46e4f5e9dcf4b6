import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.locks.Lock;
import java.util.logging.LogManager;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;

/**
 * One client holds locks of Redisson and of Spring Integration, a semaphore and a latch. Another one waits for them.
 * Reads "hold NAME" and "release NAME", and prints each when it is done. A waiter that goes on prints "KIND NAME".
 * Arguments: the ports for the holder and for the waiter.
 */
public class Reconnects {
    /** Longer than the test, so that no waiter tries again by itself. */
    private static final long LEASE_MS = 900_000;

    private interface Wait {
        void run() throws InterruptedException;
    }

    private final RedissonClient redisson;
    private final RedisLockRegistry registry;
    private final List<Lock> held = new ArrayList<>();

    private Reconnects(String port) {
        Config config = new Config().setLockWatchdogTimeout(LEASE_MS);
        config.useSingleServer().setAddress("redis://127.0.0.1:" + port);
        redisson = Redisson.create(config);
        var connections = new LettuceConnectionFactory("127.0.0.1", Integer.parseInt(port));
        connections.afterPropertiesSet();
        registry = new RedisLockRegistry(connections, "spring", LEASE_MS);
        registry.setRedisLockType(RedisLockRegistry.RedisLockType.PUB_SUB_LOCK);
    }

    private void hold(String name) {
        held.clear();
        held.addAll(List.of(registry.obtain(name), redisson.getLock("lock:" + name),
                redisson.getFairLock("fair:" + name), redisson.getReadWriteLock("reader:" + name).writeLock()));
        held.forEach(Lock::lock);
        redisson.getSemaphore("semaphore:" + name).trySetPermits(0);
        redisson.getCountDownLatch("latch:" + name).trySetCount(1);
    }

    private void release(String name) {
        held.forEach(Lock::unlock);
        // The reader that waits must get the lock beside this one.
        redisson.getReadWriteLock("reader:" + name).readLock().lock();
        redisson.getSemaphore("semaphore:" + name).release();
        redisson.getCountDownLatch("latch:" + name).countDown();
    }

    private void await(String name) {
        start("spring " + name, registry.obtain(name)::lock);
        start("lock " + name, redisson.getLock("lock:" + name)::lock);
        start("fair " + name, redisson.getFairLock("fair:" + name)::lock);
        start("reader " + name, redisson.getReadWriteLock("reader:" + name).readLock()::lock);
        start("semaphore " + name, redisson.getSemaphore("semaphore:" + name)::acquire);
        start("latch " + name, redisson.getCountDownLatch("latch:" + name)::await);
    }

    private static void start(String line, Wait wait) {
        new Thread(() -> {
            try {
                wait.run();
                System.out.println(line);
            } catch (InterruptedException error) {
                throw new IllegalStateException(error);
            }
        }).start();
    }

    public static void main(String[] ports) {
        // Lettuce logs each attempt to connect.
        LogManager.getLogManager().reset();
        Reconnects holder = new Reconnects(ports[0]);
        Reconnects waiter = new Reconnects(ports[1]);
        for (Scanner input = new Scanner(System.in); input.hasNext();) {
            String step = input.next();
            String name = input.next();
            if (step.equals("hold")) {
                holder.hold(name);
                waiter.await(name);
            } else {
                holder.release(name);
            }
            System.out.println(step + " " + name);
        }
        System.exit(0);
    }
}
