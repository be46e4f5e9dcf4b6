import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Queue;
import java.util.Scanner;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.client.RedisException;
import org.redisson.config.Config;

/** The threads of one JVM that compete for a lock. Answers each line with a number; sale.py explains the commands. */
class Buyers {
    /** So long that only a message wakes a waiter, and that no holder loses its lock. */
    static final long LEASE_MS = 1_800_000;
    static final int WORK_MS = 3;
    static final int READ_MS = 20;
    static final Queue<Throwable> errors = new ConcurrentLinkedQueue<>();

    final RLock lock;
    final RLock readLock;
    final Path ledger;
    final List<Thread> threads = new ArrayList<>();
    final AtomicInteger abandonedAttempts = new AtomicInteger();
    final AtomicInteger keptHolds = new AtomicInteger();
    final AtomicInteger reads = new AtomicInteger();
    final AtomicLong longestTryNs = new AtomicLong();
    volatile boolean stops;
    Hold ownHold;

    /** Reads the size of the ledger, and later appends a line with it. On Linux, all processes have the same clock. */
    class Hold {
        final long start = System.nanoTime();
        final long size;

        Hold() throws IOException {
            size = Files.size(ledger);
        }

        void end() throws IOException {
            Files.writeString(ledger, size + " " + start + " " + System.nanoTime() + "\n", StandardOpenOption.APPEND);
            lock.unlock();
        }
    }

    interface Step {
        void run() throws Exception;
    }

    Buyers(RedissonClient client, String kind, Path ledger) {
        String name = "lock:" + ledger.getFileName();
        this.lock = switch (kind) {
            case "fenced" -> client.getFencedLock(name);
            case "write" -> client.getReadWriteLock(name).writeLock();
            default -> client.getLock(name);
        };
        this.readLock = client.getReadWriteLock(name).readLock();
        this.ledger = ledger;
    }

    public static void main(String[] arguments) throws Exception {
        RedissonClient client = null;
        Buyers buyers = null;
        for (var input = new Scanner(System.in); input.hasNext();) {
            String command = input.next();
            long answer = 0;
            switch (command) {
                case "connect" -> client = connect(input.next(), input.nextInt());
                case "disconnect" -> client.shutdown(0, 1, TimeUnit.SECONDS);
                case "open" -> buyers = new Buyers(client, input.next(), Path.of(input.next()));
                default -> answer = buyers.run(command, input);
            }
            System.out.println(errors.isEmpty() ? answer : errors.toString().replace('\n', ' '));
        }
        Runtime.getRuntime().halt(0);
    }

    static RedissonClient connect(String address, int pool) {
        var config = new Config().setLockWatchdogTimeout(LEASE_MS).setNettyThreads(2);
        config.useSingleServer().setAddress("redis://" + address).setTimeout(60_000).setRetryAttempts(100)
                .setConnectionPoolSize(pool).setConnectionMinimumIdleSize(Math.min(pool, 24));
        return Redisson.create(config);
    }

    long run(String command, Scanner input) throws Exception {
        switch (command) {
            case "hold" -> {
                lock.lock();
                ownHold = new Hold();
            }
            case "release" -> ownHold.end();
            case "once" -> start(input.nextInt(), this::buy);
            case "repeat" -> start(input.nextInt(), () -> repeat(this::buy));
            case "try" -> start(input.nextInt(), () -> repeat(this::tryToBuy));
            case "hold-read" -> readLock.lock();
            case "release-read" -> readLock.unlock();
            case "read" -> start(input.nextInt(), () -> repeat(this::read));
            case "reenter" -> start(input.nextInt(), () -> repeat(() -> read(this::read)));
            case "delegate" -> start(input.nextInt(), () -> repeat(() -> read(() -> spawn(this::read).join())));
            case "downgrade" -> start(input.nextInt(), this::buyAndRead);
            case "impatient" -> {
                long leaseMs = input.nextLong();
                start(input.nextInt(), () -> repeat(() -> buyImpatiently(leaseMs)));
            }
            case "keep" -> {
                long leaseMs = input.nextLong();
                start(1, () -> {
                    lock.lock(leaseMs, TimeUnit.MILLISECONDS);
                    keptHolds.incrementAndGet();
                });
            }
            case "interrupt" -> threads.subList(0, input.nextInt()).forEach(Thread::interrupt);
            case "stop" -> stops = true;
            default -> {
                return count(command);
            }
        }
        return 0;
    }

    long count(String what) {
        return switch (what) {
            case "running" -> threads.stream().filter(Thread::isAlive).count();
            case "busy" -> threads.stream().filter(thread -> thread.isAlive() && !waitsForMessage(thread)).count();
            case "abandoned" -> abandonedAttempts.get();
            case "kept" -> keptHolds.get();
            case "reads" -> reads.get();
            case "longest-try" -> longestTryNs.get();
            default -> throw new IllegalArgumentException(what);
        };
    }

    static boolean waitsForMessage(Thread thread) {
        return thread.getState() == Thread.State.TIMED_WAITING && Arrays.stream(thread.getStackTrace())
                .anyMatch(frame -> frame.getClassName().equals("java.util.concurrent.Semaphore"));
    }

    void start(int count, Step step) {
        for (int number = 0; number < count; number++) {
            threads.add(spawn(step));
        }
    }

    static Thread spawn(Step step) {
        Thread thread = new Thread(() -> {
            try {
                step.run();
            } catch (Exception error) {
                error.printStackTrace();
                errors.add(error);
            }
        });
        thread.start();
        return thread;
    }

    void repeat(Step step) throws Exception {
        while (!stops) {
            step.run();
            Thread.sleep(ThreadLocalRandom.current().nextInt(10));
        }
    }

    void buy() throws Exception {
        try {
            lock.lockInterruptibly();
        } catch (InterruptedException interrupted) {
            return;
        }
        work();
    }

    void read() throws Exception {
        read(() -> { });
    }

    /** Runs {@code inner} before it leaves. */
    void read(Step inner) throws Exception {
        readLock.lock();
        long size = Files.size(ledger);
        Thread.sleep(READ_MS);
        inner.run();
        if (Files.size(ledger) != size) {
            throw new IllegalStateException("a writer has held the lock beside a reader");
        }
        readLock.unlock();
        reads.incrementAndGet();
    }

    /** Redisson publishes no message when the lock passes from this writer to its own reader. */
    void buyAndRead() throws Exception {
        lock.lock();
        Hold hold = new Hold();
        readLock.lock();
        hold.end();
        Thread.sleep(READ_MS);
        readLock.unlock();
    }

    void tryToBuy() throws Exception {
        long start = System.nanoTime();
        boolean isLocked = lock.tryLock();
        longestTryNs.accumulateAndGet(System.nanoTime() - start, Math::max);
        if (isLocked) {
            work();
        }
    }

    /** Asks on a new thread, and interrupts it at a random time, unless it has got the lock. */
    void buyImpatiently(long leaseMs) throws InterruptedException {
        boolean[] hasLock = {false};
        Thread buyer = spawn(() -> {
            try {
                lock.lockInterruptibly(leaseMs, TimeUnit.MILLISECONDS);
            } catch (InterruptedException interrupted) {
                return;
            } catch (RedisException error) {
                if (!Thread.interrupted()) {
                    throw error;
                }
                // Redisson forgets the request, which can still take the lock.
                abandonedAttempts.incrementAndGet();
                return;
            }
            synchronized (hasLock) {
                hasLock[0] = true;
                Thread.interrupted();
            }
            work();
        });

        buyer.join(1 + ThreadLocalRandom.current().nextInt(200));
        synchronized (hasLock) {
            if (!hasLock[0]) {
                buyer.interrupt();
            }
        }
        buyer.join();
    }

    void work() throws Exception {
        Hold hold = new Hold();
        Thread.sleep(WORK_MS);
        hold.end();
    }
}
