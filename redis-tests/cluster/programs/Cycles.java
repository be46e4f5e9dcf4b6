import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RSemaphore;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * Takes and releases 8 locks and 4 semaphores in tight loops, with Redisson's default settings, until its input ends.
 * Prints each fault. The arguments are one port for clients, or the Sentinel ports.
 */
public class Cycles {
    interface Cycle {
        void run() throws InterruptedException;
    }

    static final List<Thread> threads = new ArrayList<>();
    static final AtomicLong cycles = new AtomicLong();
    static final AtomicLong longestNanos = new AtomicLong();
    static volatile boolean ends;

    static void repeat(Cycle cycle) {
        threads.add(new Thread(() -> {
            while (!ends) {
                long start = System.nanoTime();
                try {
                    cycle.run();
                    cycles.incrementAndGet();
                } catch (Exception error) {
                    String causes = "";
                    for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                        causes += " " + cause;
                    }
                    System.out.println("fault " + java.time.LocalTime.now() + causes);
                }
                longestNanos.accumulateAndGet(System.nanoTime() - start, Math::max);
            }
        }));
    }

    public static void main(String[] ports) throws Exception {
        String[] addresses = Arrays.stream(ports).map(port -> "redis://127.0.0.1:" + port).toArray(String[]::new);
        Config config = new Config();
        if (addresses.length == 1) {
            config.useSingleServer().setAddress(addresses[0]);
        } else {
            config.useSentinelServers().setMasterName("mymaster").addSentinelAddress(addresses);
        }
        RedissonClient client = Redisson.create(config);
        for (int number = 0; number < 8; number++) {
            RLock lock = client.getLock("lock:" + number);
            AtomicInteger holders = new AtomicInteger();
            // Two threads compete for every second lock.
            for (int thread = 0; thread <= number % 2; thread++) {
                repeat(() -> {
                    lock.lock();
                    if (holders.incrementAndGet() > 1) {
                        System.out.println("fault: two holders of " + lock.getName());
                    }
                    Thread.sleep(1);
                    holders.decrementAndGet();
                    lock.unlock();
                });
            }
        }
        for (int number = 0; number < 4; number++) {
            RSemaphore semaphore = client.getSemaphore("semaphore:" + number);
            semaphore.trySetPermits(3);
            repeat(() -> {
                semaphore.acquire();
                Thread.sleep(1);
                semaphore.release();
            });
        }
        threads.forEach(Thread::start);
        while (cycles.get() < 500) {
            Thread.sleep(10);
        }
        System.out.println("started");
        System.in.readAllBytes();
        ends = true;
        for (Thread thread : threads) {
            thread.join();
        }
        System.out.println("ended after " + cycles + " cycles; the longest took " + longestNanos.get() / 1000000 + " ms");
        System.exit(0);
    }
}
