import io.netty.channel.nio.NioEventLoopGroup;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * The pods of many shops in one JVM, each with its own Redisson client, into which incidents.py puts the code of the
 * guide. Each line of input names a shop and a command, and gets one line as its answer.
 */
@SuppressWarnings("deprecation")
class Pods {
    static final int THREADS = 100, HOT_THREADS = 12, JOBS = 150;
    static final List<String> KINDS = List.of("plain", "fair", "write", "read");
    /** More than 100 jobs are no readers, so Redisson renews them in two batches. */
    static final List<String> JOB_KINDS = List.of("read", "plain", "fair", "write", "plain", "plain");
    static final String SHARED_JOB = "job:read:0";

    static final ExecutorService pool = Executors.newVirtualThreadPerTaskExecutor();
    static final NioEventLoopGroup eventLoops = new NioEventLoopGroup(2);
    static final Map<String, Shop> shops = new ConcurrentHashMap<>();

    static class Shop {
        /** `busy` has the jobs and the threads. `neighbor` reads beside one job, and competes for the hot locks. */
        RedissonClient busy, neighbor;
        final CountDownLatch rushBegins = new CountDownLatch(1), neighborLeaves = new CountDownLatch(1);
        volatile boolean isRush = true, isClosed;

        final Queue<String> errors = new ConcurrentLinkedQueue<>();
        final Map<String, AtomicInteger> writers = new ConcurrentHashMap<>();
        final AtomicInteger overlaps = new AtomicInteger(), orders = new AtomicInteger();
        final AtomicLong slowestMs = new AtomicLong();
        /** From the end of the incident until the first new lock, and until the neighbor has had each hot lock. */
        final AtomicLong newLockMs = new AtomicLong(-1), hotLocksMs = new AtomicLong(-1);

        /** Holds the jobs from now on, which only the watchdog renews. */
        void takeJobs() {
            for (int number = 0; number < JOBS; number++) {
                String kind = JOB_KINDS.get(number % JOB_KINDS.size());
                lock(busy, kind, "job:" + kind + ":" + number).lock();
            }
            for (int number = 0; number < THREADS; number++) {
                int own = number;
                start(() -> serve(own));
            }
        }

        /** Its release deletes the whole lock if the lease of the other reader looks overdue. */
        void readBeside() throws InterruptedException {
            var hasLock = new CountDownLatch(1);
            start(() -> {
                RLock lock = lock(neighbor, "read", SHARED_JOB);
                lock.lock();
                hasLock.countDown();
                neighborLeaves.await();
                return attempt(() -> {
                    lock.unlock();
                    return true;
                });
            });
            hasLock.await();
        }

        /**
         * In the rush, all threads order, so an outage exhausts Redisson's pool. Afterwards only those of the hot locks
         * continue, often enough to keep a forgotten hold alive.
         */
        Void serve(int number) throws InterruptedException {
            String kind = KINDS.get(number % KINDS.size());
            boolean isHot = number < HOT_THREADS;
            rushBegins.await();

            for (int round = 0; !isClosed && (isRush || isHot); round++) {
                Thread.sleep(ThreadLocalRandom.current().nextInt(isRush ? 2000 : 15_000));
                order(busy, kind, isHot ? hotKey(kind) : "orders:" + number + ":" + round);
            }
            return null;
        }

        boolean order(RedissonClient client, String kind, String key) {
            RLock lock = lock(client, kind, key);
            long start = System.nanoTime();
            boolean hasLock = attempt(() -> lock.tryLock(1, TimeUnit.SECONDS));
            slowestMs.accumulateAndGet(msSince(start), Math::max);

            return hasLock && attempt(() -> {
                work(writers.computeIfAbsent(key, _ -> new AtomicInteger()), kind.equals("read") ? 0 : 1);
                lock.unlock();
                return true;
            });
        }

        void work(AtomicInteger writers, int own) throws InterruptedException {
            if (writers.getAndAdd(own) > 0) {
                overlaps.incrementAndGet();
            }
            Thread.sleep(20);
            writers.addAndGet(-own);
            orders.incrementAndGet();
        }

        /** Like a thread of a web server, the caller goes on after an error. */
        boolean attempt(Callable<Boolean> call) {
            try {
                return call.call();
            } catch (Exception error) {
                errors.add(error.toString().replace('\n', ' '));
                return false;
            }
        }

        /** The incident is over. New customers arrive, whether or not the calls of earlier ones have returned. */
        void beginTrials() {
            long start = System.nanoTime();
            isRush = false;

            start(() -> {
                for (int number = 0; newLockMs.get() < 0 && !isClosed; number++, Thread.sleep(500)) {
                    String key = "new:" + number;
                    start(() -> order(busy == null ? neighbor : busy, "plain", key)
                            && newLockMs.compareAndSet(-1, msSince(start)));
                }
                return null;
            });
            start(() -> {
                for (String kind : KINDS) {
                    while (!order(neighbor, kind, hotKey(kind)) && !isClosed) {
                        Thread.sleep(500);
                    }
                }
                return hotLocksMs.compareAndSet(-1, msSince(start));
            });
        }

        String report() {
            return "%s %s %s %s %s %s %s".formatted(newLockMs, hotLocksMs, slowestMs, orders, overlaps, errors.size(),
                    errors.peek());
        }
    }

    /** Readers and writers share a product. */
    static String hotKey(String kind) {
        return "hot:" + kind.replace("read", "write");
    }

    static RLock lock(RedissonClient client, String kind, String key) {
        return switch (kind) {
            case "plain" -> client.getLock(key);
            case "fair" -> client.getFairLock(key);
            case "write" -> client.getReadWriteLock(key).writeLock();
            default -> client.getReadWriteLock(key).readLock();
        };
    }

    static void start(Callable<?> work) {
        pool.submit(work);
    }

    static long msSince(long start) {
        return (System.nanoTime() - start) / 1_000_000;
    }

    static RedissonClient connect(String address, String settings) {
        // ADDRESS
        switch (settings) {
            case "retries" -> {
                // RETRIES
            }
            // Those that the manual of 0.12.0 has recommended.
            case "long-timeouts" -> {
                config.useSingleServer().setTimeout(120_000).setRetryAttempts(100).setPingConnectionInterval(0);
                // SUBSCRIPTION TIMEOUT
            }
            default -> { }
        }
        RedissonClient client = Redisson.create(config.setEventLoopGroup(eventLoops).setExecutor(pool));

        // Loads the classes and the scripts. With a lease, it does not start the timer of the watchdog.
        for (String kind : KINDS) {
            RLock lock = lock(client, kind, "first:" + client.getId());
            lock.lock(30, TimeUnit.SECONDS);
            lock.unlock();
        }
        return client;
    }

    static String run(String command, Shop shop, Scanner arguments) throws InterruptedException {
        switch (command) {
            case "connect-busy" -> {
                shop.busy = connect(arguments.next(), arguments.next());
                return shop.busy.getId();
            }
            case "connect-neighbor" -> shop.neighbor = connect(arguments.next(), arguments.next());
            case "take-jobs" -> shop.takeJobs();
            case "read-beside" -> shop.readBeside();
            case "rush" -> shop.rushBegins.countDown();
            case "stop-reading" -> shop.neighborLeaves.countDown();
            case "begin-trials" -> shop.beginTrials();
            case "close" -> shop.isClosed = true;
            default -> {
                return shop.report();
            }
        }
        return "ok";
    }

    /** The commands of different shops run side by side, so an answer begins with the name of its shop. */
    public static void main(String[] arguments) {
        for (var input = new Scanner(System.in); input.hasNextLine();) {
            var words = new Scanner(input.nextLine());
            String name = words.next();
            Thread.ofVirtual().start(() -> {
                try {
                    Shop shop = shops.computeIfAbsent(name, _ -> new Shop());
                    System.out.println(name + " " + run(words.next(), shop, words));
                } catch (Exception error) {
                    System.out.println(name + " failed: " + error.toString().replace('\n', ' '));
                }
            });
        }
        Runtime.getRuntime().halt(0);
    }
}
