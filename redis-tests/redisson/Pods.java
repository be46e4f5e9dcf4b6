import io.netty.channel.nio.NioEventLoopGroup;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Scanner;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * The pods of many shops in one JVM, each with its own Redisson client, into which test_incidents.py puts the settings
 * of the guide. Answers each line with one line.
 */
@SuppressWarnings("deprecation")
class Pods {
    static final List<String> KINDS = List.of("plain", "fair", "write", "read");
    static final ExecutorService pool = Executors.newCachedThreadPool();
    static final NioEventLoopGroup eventLoops = new NioEventLoopGroup(2);
    static final Map<String, Shop> shops = new ConcurrentHashMap<>();

    static class Shop {
        final Map<String, Pod> pods = new HashMap<>();
        final CountDownLatch incident = new CountDownLatch(1);
        final Queue<String> errors = new ConcurrentLinkedQueue<>();
        final Map<String, AtomicInteger> holders = new ConcurrentHashMap<>();
        final AtomicInteger overlaps = new AtomicInteger();
        final List<Future<?>> trials = new ArrayList<>();
    }

    record Pod(Shop shop, String name, RedissonClient client) {
        RLock lock(String kind, String key) {
            return switch (kind) {
                case "plain" -> client.getLock(key);
                case "fair" -> client.getFairLock(key);
                case "write" -> client.getReadWriteLock(key).writeLock();
                default -> client.getReadWriteLock(key).readLock();
            };
        }

        /** Holds one lock of each kind from now on, which only the watchdog renews. */
        void open(int threads) {
            KINDS.forEach(kind -> lock(kind, "job:" + name + ":" + kind).lock());
            for (int thread = 0; thread < threads; thread++) {
                String kind = KINDS.get(thread % KINDS.size());
                int round = thread / KINDS.size();
                pool.submit(() -> serve(kind, round));
            }
        }

        /**
         * The first threads order as the incident begins, and now and then afterwards. The others order once, and
         * most of them a product of their own.
         */
        Void serve(String kind, int round) throws InterruptedException {
            var random = ThreadLocalRandom.current();
            shop.incident.await();
            Thread.sleep(random.nextInt(round == 0 ? 300 : 3000));
            order(kind, round < 2 ? 0 : round, round == 1);
            while (round == 0) {
                Thread.sleep(random.nextInt(30_000));
                order(kind, 0, false);
            }
            return null;
        }

        /** Readers and writers share a product. Like a thread of a web server, it goes on after an error. */
        boolean order(String kind, int number, boolean waitsForever) throws InterruptedException {
            String key = "orders:" + kind.replace("read", "write") + number;
            RLock lock = lock(kind, key);
            try {
                if (waitsForever) {
                    lock.lock();
                } else if (!lock.tryLock(2, TimeUnit.SECONDS)) {
                    return false;
                }
                work(shop.holders.computeIfAbsent(key, _ -> new AtomicInteger()), kind.equals("read") ? 0 : 1);
                lock.unlock();
                return true;
            } catch (RuntimeException error) {
                shop.errors.add(error.toString().replace('\n', ' '));
                return false;
            }
        }

        void work(AtomicInteger writers, int own) throws InterruptedException {
            if (writers.getAndAdd(own) > 0) {
                shop.overlaps.incrementAndGet();
            }
            Thread.sleep(20);
            writers.addAndGet(-own);
        }

        Void orderUntilSold(String kind) throws InterruptedException {
            while (!order(kind, 0, false)) {
                Thread.sleep(100);
            }
            return null;
        }
    }

    static Config recipe(String address) {
        // RECIPE
        return config;
    }

    static Config defaults(String address) {
        // DEFAULTS
        return config;
    }

    public static void main(String[] arguments) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((_, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        for (var input = new Scanner(System.in); input.hasNext();) {
            Object answer = "ok";
            switch (input.next()) {
                case "connect" -> connect(input.next(), input.next(), input.next(), input.nextBoolean());
                case "open" -> shops.get(input.next()).pods.get(input.next()).open(input.nextInt());
                case "rush" -> shops.get(input.next()).incident.countDown();
                case "begin-trials" -> beginTrials(shops.get(input.next()));
                case "has-sold-all" -> answer = shops.get(input.next()).trials.stream().allMatch(Future::isDone);
                default -> {
                    Shop shop = shops.get(input.next());
                    answer = shop.overlaps + " " + shop.errors.size() + " " + shop.errors.peek();
                }
            }
            System.out.println(answer);
        }
        Runtime.getRuntime().halt(0);
    }

    static void connect(String shopName, String name, String address, boolean hasRecipe) {
        Config config = (hasRecipe ? recipe(address) : defaults(address)).setEventLoopGroup(eventLoops);
        Shop shop = shops.computeIfAbsent(shopName, _ -> new Shop());
        Pod pod = new Pod(shop, name, Redisson.create(config.setExecutor(pool)));
        shop.pods.put(name, pod);

        // Loads the classes and the scripts. With a lease, it does not start the timer of the watchdog.
        for (String kind : KINDS) {
            RLock lock = pod.lock(kind, "first:" + name);
            lock.lock(30, TimeUnit.SECONDS);
            lock.unlock();
        }
    }

    /** Each pod sells each product once more. */
    static void beginTrials(Shop shop) {
        for (Pod pod : shop.pods.values()) {
            KINDS.forEach(kind -> shop.trials.add(pool.submit(() -> pod.orderUntilSold(kind))));
        }
    }
}
