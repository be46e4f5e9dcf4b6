import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** Takes, awaits and releases locks for test_operator.py. The argument is the port. Answers each line with one line. */
class Holds {
    /** So long that only a message wakes a waiter. */
    static final long LEASE_MS = 1_800_000;
    static final Map<String, ExecutorService> threads = new ConcurrentHashMap<>();
    static final Set<String> entered = ConcurrentHashMap.newKeySet();

    public static void main(String[] arguments) throws Exception {
        RedissonClient holder = connect(arguments[0], "holder"), waiter = connect(arguments[0], "waiter");
        for (var input = new Scanner(System.in); input.hasNextLine();) {
            String[] words = input.nextLine().split(" ");
            switch (words[0]) {
                case "take" -> onThread(words[3], lock(holder, words[1], words[2])::lock);
                case "release" -> onThread(words[3], lock(holder, words[1], words[2])::unlock);
                case "await" -> start(() -> passThrough(lock(waiter, words[1], words[2]), words[2]));
                case "count" -> count(holder, words[1], words[2], words[3]);
                default -> {}
            }
            System.out.println("entered: " + String.join(" ", entered));
        }
        Runtime.getRuntime().halt(0);
    }

    static RedissonClient connect(String port, String name) {
        var config = new Config().setLockWatchdogTimeout(LEASE_MS);
        config.useSingleServer().setAddress("redis://127.0.0.1:" + port).setClientName(name).setTimeout(60_000);
        return Redisson.create(config);
    }

    static RLock lock(RedissonClient client, String kind, String name) {
        return switch (kind) {
            case "plain" -> client.getLock(name);
            case "fair" -> client.getFairLock(name);
            case "read" -> client.getReadWriteLock(name).readLock();
            case "write" -> client.getReadWriteLock(name).writeLock();
            case "fenced" -> client.getFencedLock(name);
            case "spin" -> client.getSpinLock(name);
            case "group" -> client.getMultiLock(name, List.of("a", "b"));
            default -> throw new IllegalArgumentException(kind);
        };
    }

    static boolean passThrough(RLock lock, String name) {
        lock.lock();
        lock.unlock();
        return entered.add(name);
    }

    /** Creates a semaphore or a latch, or begins to change it ten times a second while another thread waits. */
    static void count(RedissonClient client, String step, String kind, String name) {
        var semaphore = client.getSemaphore(name);
        var permits = client.getPermitExpirableSemaphore(name);
        var latch = client.getCountDownLatch(name);
        switch (step + " " + kind) {
            case "create semaphore" -> semaphore.trySetPermits(1);
            case "create permits" -> permits.trySetPermits(1);
            case "create latch" -> latch.trySetCount(1_000_000);
            case "use semaphore" -> repeat(2, () -> {
                semaphore.acquire();
                Thread.sleep(100);
                semaphore.release();
                return null;
            });
            case "use permits" -> repeat(2, () -> {
                String id = permits.acquire(10, TimeUnit.MINUTES);
                Thread.sleep(100);
                return permits.tryRelease(id);
            });
            case "use latch" -> {
                start(() -> latch.await(1, TimeUnit.HOURS));
                repeat(1, () -> {
                    latch.countDown();
                    Thread.sleep(100);
                    return null;
                });
            }
            default -> throw new IllegalArgumentException(step + " " + kind);
        }
    }

    static void onThread(String name, Runnable work) throws Exception {
        threads.computeIfAbsent(name, _ -> Executors.newSingleThreadExecutor()).submit(work).get();
    }

    static void repeat(int threadCount, Callable<?> work) {
        for (int nth = 0; nth < threadCount; nth++) {
            start(() -> {
                while (true) {
                    work.call();
                }
            });
        }
    }

    static void start(Callable<?> work) {
        new Thread(() -> {
            try {
                work.call();
            } catch (Exception error) {
                error.printStackTrace();
            }
        }).start();
    }
}
