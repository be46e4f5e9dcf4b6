import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.List;
import java.util.Objects;
import java.util.Queue;
import java.util.Scanner;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * One instance of the shop, into which shop.py puts the settings of the guide. The arguments are the folder of the
 * ledgers and the name of the instance. Answers each line with one line.
 */
@SuppressWarnings("deprecation")
class Shop {
    static final List<String> KINDS = List.of("plain", "fair", "readwrite");
    static final int THREADS_PER_KIND = 6;

    static final ExecutorService pool = Executors.newCachedThreadPool();
    static final Queue<String> errors = new ConcurrentLinkedQueue<>();
    static final Object customers = new Object();
    static volatile long rushEndNs = System.nanoTime();

    static RedissonClient client;
    static Path ledgers;
    static String name;

    public static void main(String[] arguments) throws Exception {
        // SETTINGS
        client = Redisson.create(config.setNettyThreads(2));
        ledgers = Path.of(arguments[0]);
        name = arguments[1];
        RLock job = client.getLock("orders:job:" + name);

        for (var input = new Scanner(System.in); input.hasNext();) {
            String answer = "ok";
            switch (input.next()) {
                case "open" -> open(job);
                case "rush" -> rush();
                case "begin-slow-orders" -> beginSlowOrders();
                case "has-job" -> answer = String.valueOf(job.isHeldByCurrentThread());
                default -> answer = Objects.requireNonNullElse(errors.poll(), "none");
            }
            System.out.println(answer);
        }
        Runtime.getRuntime().halt(0);
    }

    /** The main thread holds the lock of a job from now on, which only Redisson's watchdog renews. */
    static void open(RLock job) {
        job.lock();
        for (int thread = 0; thread < THREADS_PER_KIND; thread++) {
            KINDS.forEach(kind -> pool.submit(() -> serve(kind)));
        }
    }

    /** Like a thread of a web server, it goes on after an error. Each kind of lock guards two products. */
    static Void serve(String kind) throws InterruptedException {
        var random = ThreadLocalRandom.current();
        while (true) {
            String product = kind + random.nextInt(2);
            boolean reads = kind.equals("readwrite") && random.nextBoolean();
            try {
                if (reads) {
                    look(product);
                } else {
                    order(product, () -> Thread.sleep(5));
                }
                if (System.nanoTime() - rushEndNs < 0) {
                    continue;
                }
            } catch (Exception error) {
                errors.add((reads ? "reader: " : "") + error.toString().replace('\n', ' '));
            }

            synchronized (customers) {
                customers.wait(1 + random.nextInt(3000));
            }
        }
    }

    /** For a moment, each thread gets its next order at once. */
    static void rush() {
        rushEndNs = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(1000);
        synchronized (customers) {
            customers.notifyAll();
        }
    }

    /** Returns while orders that take two seconds hold one lock of each kind. */
    static void beginSlowOrders() throws InterruptedException {
        var begun = new CountDownLatch(KINDS.size());
        for (String kind : KINDS) {
            pool.submit(() -> {
                Work work = () -> {
                    begun.countDown();
                    begun.await();
                    Thread.sleep(2000);
                };
                while (!order(kind + 0, work)) {
                    Thread.sleep(10);
                }
                return null;
            });
        }
        begun.await();
    }

    /** Appends to the ledger the size that it had before the work, so a second holder leaves a wrong line. */
    static boolean order(String product, Work work) throws IOException, InterruptedException {
        String key = "orders:" + product;
        RLock lock = product.startsWith("fair") ? client.getFairLock(key)
                : product.startsWith("plain") ? client.getLock(key) : client.getReadWriteLock(key).writeLock();
        if (product.equals("fair0")) {
            lock.lock();
        } else if (!lock.tryLock(2, TimeUnit.SECONDS)) {
            return false;
        }

        try {
            Path ledger = ledgers.resolve(product);
            long size = Files.size(ledger);
            work.run();
            Files.writeString(ledger, size + " " + name + "\n", StandardOpenOption.APPEND);
            return true;
        } finally {
            lock.unlock();
        }
    }

    static void look(String product) throws InterruptedException {
        RLock lock = client.getReadWriteLock("orders:" + product).readLock();
        if (lock.tryLock(2, TimeUnit.SECONDS)) {
            try {
                Thread.sleep(5);
            } finally {
                lock.unlock();
            }
        }
    }

    interface Work {
        void run() throws InterruptedException;
    }
}
