import java.io.IOException;
import java.nio.LongBuffer;
import java.nio.channels.FileChannel;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RPermitExpirableSemaphore;
import org.redisson.api.RSemaphore;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * {@code FlashSale STOCK_FILE}: one JVM of the sale in flash_sale.py. All JVMs map the file, which has a number for
 * each product. Each line of input starts a round:
 *
 * <pre>ADDRESS SECONDS [THREADS POOL DB KIND LOCKS ONE_WRITER_IN START_MS WAIT_MS WORK_MS PAUSE_MS] ...</pre>
 *
 * <p>Each group has a Redisson client of its own. For each of them, the answer has a list of the orders and one of the
 * reads. These contain the time of each call in microseconds, which is negative if it has timed out.
 */
final class FlashSale {
    private static final int PERMITS = 3;

    private final Map<String, RedissonClient> clients = new HashMap<>();
    private final LongBuffer stock;

    private record Load(int threads, int pool, int db, String kind, int locks, int oneWriterIn, int startMs, int waitMs,
                        int workMs, int pauseMs) {
        static Load read(Scanner line) {
            return new Load(line.nextInt(), line.nextInt(), line.nextInt(), line.next(), line.nextInt(), line.nextInt(),
                    line.nextInt(), line.nextInt(), line.nextInt(), line.nextInt());
        }
    }

    private record Times(List<Long> orders, List<Long> reads) {
        Times() {
            this(new ArrayList<>(), new ArrayList<>());
        }
    }

    private FlashSale(Path stockFile) throws IOException {
        try (FileChannel file = FileChannel.open(stockFile, StandardOpenOption.READ, StandardOpenOption.WRITE)) {
            stock = file.map(FileChannel.MapMode.READ_WRITE, 0, file.size()).asLongBuffer();
        }
    }

    public static void main(String[] arguments) throws Exception {
        // Otherwise the threads of Redisson would keep the process alive.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        FlashSale sale = new FlashSale(Path.of(arguments[0]));
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
            System.out.println(sale.run(new Scanner(input.nextLine())));
        }
        System.exit(0);
    }

    /** A pool of 0 stands for the default settings. */
    private static RedissonClient connect(String address, int pool, int db) {
        Config config = new Config();
        config.useSingleServer().setAddress("redis://" + address).setDatabase(db);
        if (pool > 0) {
            config.setNettyThreads(2).setThreads(2);
            config.useSingleServer().setConnectionPoolSize(pool).setConnectionMinimumIdleSize(pool);
        }
        return Redisson.create(config);
    }

    private List<List<List<Long>>> run(Scanner line) throws Exception {
        String address = line.next();
        long end = System.nanoTime() + (long) (Double.parseDouble(line.next()) * 1e9);

        List<List<FutureTask<Times>>> groups = new ArrayList<>();
        while (line.hasNext()) {
            Load load = Load.read(line);
            String name = address + " " + load.pool() + " " + load.db() + " " + groups.size();
            RedissonClient client = clients.computeIfAbsent(name, key -> connect(address, load.pool(), load.db()));
            for (int product = 0; load.kind().endsWith("semaphore") && product < load.locks(); product++) {
                client.getSemaphore(name("semaphore", product)).trySetPermits(PERMITS);
                client.getPermitExpirableSemaphore(name("expirable-semaphore", product)).trySetPermits(PERMITS);
            }

            List<FutureTask<Times>> tasks = new ArrayList<>();
            for (int left = load.threads(); left > 0; left--) {
                tasks.add(new FutureTask<>(() -> sell(client, load, end)));
            }
            groups.add(tasks);
        }

        groups.forEach(tasks -> tasks.forEach(task -> new Thread(task).start()));
        List<List<List<Long>>> answer = new ArrayList<>();
        for (List<FutureTask<Times>> tasks : groups) {
            Times times = new Times();
            for (FutureTask<Times> task : tasks) {
                times.orders().addAll(task.get().orders());
                times.reads().addAll(task.get().reads());
            }
            answer.add(List.of(times.orders(), times.reads()));
        }
        return answer;
    }

    private Times sell(RedissonClient client, Load load, long end) throws InterruptedException {
        Times times = new Times();
        ThreadLocalRandom random = ThreadLocalRandom.current();
        if (System.nanoTime() < end) {
            pause(load.startMs() + random.nextInt(2 * load.pauseMs() + 1));
        }
        while (System.nanoTime() < end) {
            long start = System.nanoTime();
            boolean isRead = random.nextInt(load.oneWriterIn()) > 0;
            boolean isDone = call(client, load, random.nextInt(load.locks()), isRead);
            long micros = (System.nanoTime() - start) / 1000;
            (isRead ? times.reads() : times.orders()).add(isDone ? micros : -micros);
            pause(Math.min(random.nextInt(2 * load.pauseMs() + 1), (end - System.nanoTime()) / 1_000_000 + 1));
        }
        return times;
    }

    private boolean call(RedissonClient client, Load load, int product, boolean isRead) throws InterruptedException {
        Runnable release = acquire(client, load, name(load.kind(), product), isRead);
        if (release == null) {
            return false;
        }

        try {
            int index = load.db() * load.locks() + product;
            long left = stock.get(index);
            pause(load.workMs());
            if (!isRead) {
                stock.put(index, left - 1);
            }
            return true;
        } finally {
            release.run();
        }
    }

    /** Returns what releases the lock or the permit, or null after a timeout. */
    private static Runnable acquire(RedissonClient client, Load load, String name, boolean isRead)
            throws InterruptedException {
        if (load.kind().equals("semaphore")) {
            RSemaphore semaphore = client.getSemaphore(name);
            return semaphore.tryAcquire(1, load.waitMs(), TimeUnit.MILLISECONDS) ? semaphore::release : null;
        }
        if (load.kind().equals("expirable-semaphore")) {
            RPermitExpirableSemaphore semaphore = client.getPermitExpirableSemaphore(name);
            String permit = semaphore.tryAcquire(load.waitMs(), 30_000, TimeUnit.MILLISECONDS);
            return permit == null ? null : () -> semaphore.release(permit);
        }

        RLock lock = lockOf(client, load.kind(), name, isRead);
        return lock.tryLock(load.waitMs(), TimeUnit.MILLISECONDS) ? lock::unlock : null;
    }

    private static RLock lockOf(RedissonClient client, String kind, String name, boolean isRead) {
        return switch (kind) {
            case "plain" -> client.getLock(name);
            case "fenced" -> client.getFencedLock(name);
            case "fair" -> client.getFairLock(name);
            case "spin" -> client.getSpinLock(name);
            case "multi" -> twoOfThree(client, name);
            case "write" -> isRead ? client.getReadWriteLock(name).readLock()
                    : client.getReadWriteLock(name).writeLock();
            default -> throw new IllegalArgumentException("unknown kind of lock: " + kind);
        };
    }

    /** Any two such locks exclude each other. Their keys are in ascending order, so they cannot deadlock. */
    private static RLock twoOfThree(RedissonClient client, String name) {
        int omitted = ThreadLocalRandom.current().nextInt(3);
        int first = omitted == 0 ? 1 : 0;
        int second = omitted == 2 ? 1 : 2;
        return client.getMultiLock(client.getLock(name + ":" + first), client.getLock(name + ":" + second));
    }

    private static String name(String kind, int product) {
        return "lock:" + kind + ":" + product;
    }

    /** {@code Thread.sleep(0)} would give up the core. */
    private static void pause(long ms) throws InterruptedException {
        if (ms > 0) {
            Thread.sleep(ms);
        }
    }
}
