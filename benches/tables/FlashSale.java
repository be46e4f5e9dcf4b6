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
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * {@code FlashSale STOCK_FILE}: one JVM of the sale in flash_sale.py. All JVMs map the file, which has a number for
 * each product. Each line of input starts a round:
 *
 * <pre>ADDRESS POOL SECONDS KIND LOCKS WORK_MS PAUSE_MS THREADS ...</pre>
 *
 * <p>Each number of threads has a Redisson client of its own. The answer lists the time of each order in microseconds,
 * which is negative if its {@code tryLock} has failed.
 */
final class FlashSale {
    private static final int WAIT_SECONDS = 5;

    private final Map<String, RedissonClient> clients = new HashMap<>();
    private final LongBuffer stock;

    private record Round(long end, String kind, int locks, long workMs, int pauseMs) {}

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
    private static RedissonClient connect(String address, int pool) {
        Config config = new Config();
        config.useSingleServer().setAddress("redis://" + address);
        if (pool > 0) {
            config.setNettyThreads(2).setThreads(2);
            config.useSingleServer().setConnectionPoolSize(pool).setConnectionMinimumIdleSize(pool);
        }
        return Redisson.create(config);
    }

    private List<Long> run(Scanner line) throws Exception {
        String address = line.next();
        int pool = line.nextInt();
        long end = System.nanoTime() + (long) (Double.parseDouble(line.next()) * 1e9);
        Round round = new Round(end, line.next(), line.nextInt(), line.nextLong(), line.nextInt());

        List<FutureTask<List<Long>>> tasks = new ArrayList<>();
        for (int number = 0; line.hasNext(); number++) {
            RedissonClient client =
                    clients.computeIfAbsent(address + " " + pool + " " + number, key -> connect(address, pool));
            for (int left = line.nextInt(); left > 0; left--) {
                tasks.add(new FutureTask<>(() -> sell(client, round)));
            }
        }

        tasks.forEach(task -> new Thread(task).start());
        List<Long> times = new ArrayList<>();
        for (FutureTask<List<Long>> task : tasks) {
            times.addAll(task.get());
        }
        return times;
    }

    private List<Long> sell(RedissonClient client, Round round) throws InterruptedException {
        List<Long> times = new ArrayList<>();
        ThreadLocalRandom random = ThreadLocalRandom.current();
        while (System.nanoTime() < round.end()) {
            long start = System.nanoTime();
            boolean isSold = order(client, round, random.nextInt(round.locks()));
            long micros = (System.nanoTime() - start) / 1000;
            times.add(isSold ? micros : -micros);
            pause(random.nextInt(2 * round.pauseMs() + 1));
        }
        return times;
    }

    private boolean order(RedissonClient client, Round round, int product) throws InterruptedException {
        String name = "lock:" + round.kind() + ":" + product;
        RLock lock = switch (round.kind()) {
            case "plain" -> client.getLock(name);
            case "fenced" -> client.getFencedLock(name);
            case "write" -> client.getReadWriteLock(name).writeLock();
            default -> throw new IllegalArgumentException("unknown kind of lock: " + round.kind());
        };
        if (!lock.tryLock(WAIT_SECONDS, TimeUnit.SECONDS)) {
            return false;
        }

        try {
            long left = stock.get(product);
            pause(round.workMs());
            stock.put(product, left - 1);
            return true;
        } finally {
            lock.unlock();
        }
    }

    /** {@code Thread.sleep(0)} would give up the core. */
    private static void pause(long ms) throws InterruptedException {
        if (ms > 0) {
            Thread.sleep(ms);
        }
    }
}
