import static java.util.concurrent.TimeUnit.SECONDS;

import io.netty.channel.EventLoopGroup;
import io.netty.channel.MultiThreadIoEventLoopGroup;
import io.netty.channel.nio.NioIoHandler;
import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.api.TransactionOptions;
import org.redisson.config.Config;

/**
 * Uses all kinds of locks of Redisson at once, with two clients. The argument is the watchdog's lease in seconds.
 *
 * <p>It answers each line of input with `done`. `connect PORT CASE..` creates the clients; a case is `KIND:leased` or
 * `KIND:renewed`, and begins the keys of its lock. The other lines are in {@link #main}.
 */
class Kinds {
    static final int WAIT_S = 60;

    /** One thread of one client. */
    static class Worker {
        final ExecutorService thread = Executors.newSingleThreadExecutor();
        final RedissonClient client;
        final String kind;
        final String key;
        Runnable release;

        Worker(RedissonClient client, String name, boolean isRival) {
            this.client = client;
            // Only a writer excludes a reader.
            kind = isRival && name.startsWith("read:") ? "write" : name.split(":")[0];
            key = name + ":lock:1";
        }

        RLock lock() {
            return switch (kind) {
                case "plain" -> client.getLock(key);
                case "fair" -> client.getFairLock(key);
                case "fenced" -> client.getFencedLock(key);
                case "spin" -> client.getSpinLock(key);
                case "once" -> client.getNonReentrantLock(key);
                case "fairOnce" -> client.getNonReentrantFairLock(key);
                case "read" -> client.getReadWriteLock(key).readLock();
                case "write" -> client.getReadWriteLock(key).writeLock();
                case "multi" -> client.getMultiLock(client.getLock(key), client.getFairLock(key + 0));
                case "red" -> client.getRedLock(client.getLock(key), client.getLock(key + 0), client.getLock(key + 1));
                case "group" -> client.getMultiLock(key, List.of("a", "b"));
                default -> throw new IllegalArgumentException(kind);
            };
        }

        void take(int seconds) throws InterruptedException {
            int lease = key.contains(":leased:") ? seconds : -1;
            if (kind.equals("semaphore")) {
                var semaphore = client.getSemaphore(key);
                semaphore.trySetPermits(1);
                semaphore.acquire();
                release = semaphore::release;
            } else if (kind.equals("permit")) {
                var semaphore = client.getPermitExpirableSemaphore(key);
                semaphore.trySetPermits(1);
                var permit = semaphore.acquire(lease, SECONDS);
                release = () -> semaphore.tryRelease(permit);
            } else if (kind.equals("transaction")) {
                var options = TransactionOptions.defaults().timeout(lease, SECONDS).responseTimeout(WAIT_S, SECONDS);
                var transaction = client.createTransaction(options);
                transaction.getBucket(key).set("value");
                release = transaction::rollback;
            } else {
                var lock = lock();
                if (!lock.tryLock(WAIT_S, lease, SECONDS)) {
                    throw new IllegalStateException(key + " is still held");
                }
                release = lock::unlock;
            }
        }

        void contend(int seconds) throws InterruptedException {
            take(seconds);
            Thread.sleep(500);
            release.run();
        }

        void releaseLate() {
            try {
                release.run();
            } catch (RuntimeException error) {
                if (!error.toString().contains("not locked by current thread")) {
                    throw error;
                }
            }
        }
    }

    record Client(RedissonClient redisson, EventLoopGroup loop, List<Worker> workers) {
        static Client connect(String name, int port, int watchdogSeconds, List<String> cases) {
            var loop = new MultiThreadIoEventLoopGroup(1, NioIoHandler.newFactory());
            var config = new Config().setLockWatchdogTimeout(1000 * watchdogSeconds).setEventLoopGroup(loop);
            config.useSingleServer().setAddress("redis://127.0.0.1:" + port).setClientName(name)
                .setTimeout(1000 * WAIT_S).setSubscriptionTimeout(1000 * WAIT_S);
            var redisson = Redisson.create(config);
            var workers = cases.stream().map(it -> new Worker(redisson, it, name.equals("second")));
            return new Client(redisson, loop, workers.toList());
        }

        void close() {
            redisson.shutdown();
            loop.shutdownGracefully();
            workers.forEach(worker -> worker.thread.shutdown());
        }
    }

    interface Step {
        void run(Worker worker) throws InterruptedException;
    }

    static void runAll(Step step, Client... clients) throws Exception {
        var results = new ArrayList<Future<Void>>();
        for (var client : clients) {
            for (var worker : client.workers) {
                results.add(worker.thread.submit(() -> {
                    step.run(worker);
                    return null;
                }));
            }
        }
        for (var result : results) {
            result.get();
        }
    }

    public static void main(String[] arguments) {
        int watchdogSeconds = Integer.parseInt(arguments[0]);
        var pause = new Semaphore(0);
        Client first = null;
        Client second = null;

        for (var input = new Scanner(System.in); input.hasNextLine();) {
            var words = List.of(input.nextLine().split(" "));
            int number = words.size() > 1 ? Integer.parseInt(words.get(1)) : 0;
            try {
                switch (words.get(0)) {
                    case "connect" -> {
                        first = Client.connect("first", number, watchdogSeconds, words.subList(2, words.size()));
                        second = Client.connect("second", number, watchdogSeconds, words.subList(2, words.size()));
                    }
                    case "contend" -> runAll(worker -> worker.contend(number), first, second);
                    case "take" -> runAll(worker -> worker.take(number), first);
                    case "release" -> runAll(worker -> worker.release.run(), first);
                    case "overlap" -> {
                        // Without its I/O thread, the first client is as silent as in a long garbage collection.
                        first.loop.execute(pause::acquireUninterruptibly);
                        try {
                            runAll(worker -> worker.take(number), second);
                            // A return just at the deadline would prove nothing.
                            Thread.sleep(100);
                        } finally {
                            pause.release();
                        }
                        runAll(Worker::releaseLate, first);
                    }
                    case "close" -> List.of(first, second).forEach(Client::close);
                    default -> throw new IllegalArgumentException(words.get(0));
                }
                System.out.println("done");
            } catch (Exception error) {
                error.printStackTrace();
                System.out.println("failed");
            }
        }
    }
}
