import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.Scanner;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.stream.IntStream;
import org.redisson.Redisson;
import org.redisson.api.RFencedLock;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * An application into which test_production.py puts the settings of the guide. The argument begins the names of its
 * locks. Answers each line with one line.
 */
class Production {
    /** Half of the threads have a lock of their own, and the others share one. */
    static final int THREADS = 24;
    static final List<Thread> threads = new ArrayList<>();
    static final Queue<String> errors = new ConcurrentLinkedQueue<>();
    static final AtomicIntegerArray orders = new AtomicIntegerArray(THREADS);
    static volatile boolean stops;

    public static void main(String[] arguments) throws Exception {
        // SETTINGS
        RedissonClient client = Redisson.create(config.setNettyThreads(2));
        for (var input = new Scanner(System.in); input.hasNext();) {
            Object answer = switch (input.next()) {
                case "start" -> start(client, arguments[0]);
                case "fewest-orders" -> IntStream.range(0, THREADS).map(orders::get).min().orElseThrow();
                case "token" -> token(client.getFencedLock(arguments[0]));
                default -> stop();
            };
            System.out.println(answer);
        }
        Runtime.getRuntime().halt(0);
    }

    static String start(RedissonClient client, String prefix) {
        for (int number = 0; number < THREADS; number++) {
            int own = number;
            threads.add(new Thread(() -> sell(client.getLock(prefix + ":" + Math.min(own, THREADS / 2)), own)));
        }
        threads.forEach(Thread::start);
        return "ok";
    }

    /** Like a thread of a pool, it goes on after an error. */
    static void sell(RLock lock, int number) {
        while (!stops) {
            try {
                if (lock.tryLock(5, TimeUnit.SECONDS)) {
                    try {
                        Thread.sleep(5);
                        orders.incrementAndGet(number);
                    } finally {
                        lock.unlock();
                    }
                }
                Thread.sleep(ThreadLocalRandom.current().nextInt(200));
            } catch (Exception error) {
                errors.add(error.toString().replace('\n', ' '));
            }
        }
    }

    static long token(RFencedLock lock) {
        long token = lock.lockAndGetToken();
        lock.unlock();
        return token;
    }

    static Queue<String> stop() throws InterruptedException {
        stops = true;
        for (Thread thread : threads) {
            thread.join();
        }
        return errors;
    }
}
