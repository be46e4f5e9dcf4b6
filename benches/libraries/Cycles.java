import holdfast.lock.LockClient;
import holdfast.lock.LockOptions;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.StringJoiner;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.function.Function;
import java.util.stream.LongStream;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * {@code Cycles holdfast|usual}: lock cycles with holdfast-lock or Redisson, as ../tables/lock_libraries.py describes.
 * Only the chosen library must be on the class path.
 */
final class Cycles {
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();

    private record Load(int roundMs, int callers, int keys, int workMs, int gapMs) {
        static Load read(Scanner line) {
            return new Load(line.nextInt(), line.nextInt(), line.nextInt(), line.nextInt(), line.nextInt());
        }
    }

    private interface Cycle {
        void run(String key, int workMs) throws InterruptedException;
    }

    private record WithHoldfast(LockClient locks, LockOptions options) implements Cycle {
        static Cycle connect(String url) {
            return new WithHoldfast(LockClient.connect(url), LockOptions.exclusive().waitAtMost(Duration.ofMinutes(1)));
        }

        @Override
        public void run(String key, int workMs) throws InterruptedException {
            locks.withLock(key, options, _ -> {
                sleep(workMs);
                return null;
            });
        }
    }

    private record WithRedisson(RedissonClient locks) implements Cycle {
        static Cycle connect(String url) {
            Config config = new Config();
            config.useSingleServer().setAddress(url);
            return new WithRedisson(Redisson.create(config));
        }

        @Override
        public void run(String key, int workMs) throws InterruptedException {
            RLock lock = locks.getLock(key);
            lock.lock();
            sleep(workMs);
            lock.unlock();
        }
    }

    private Cycles() {
    }

    public static void main(String[] arguments) throws Exception {
        // Otherwise the other threads would keep the process alive.
        Thread.currentThread().setUncaughtExceptionHandler((_, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        Function<String, Cycle> connect =
                arguments[0].equals("holdfast") ? WithHoldfast::connect : WithRedisson::connect;

        Map<String, Cycle> clients = new HashMap<>();
        for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
            Cycle cycle = clients.computeIfAbsent(input.next(), connect);
            IO.println(runRound(cycle, Load.read(input)));
        }
        System.exit(0);
    }

    private static String runRound(Cycle cycle, Load load) throws Exception {
        Duration cpuBefore = cpuTime();
        long end = System.nanoTime() + load.roundMs() * 1_000_000L;
        List<Callable<LongStream>> tasks = new ArrayList<>();
        for (int caller = 0; caller < load.callers(); caller++) {
            String key = "lock:" + caller % load.keys();
            int delayMs = caller * load.gapMs();
            tasks.add(() -> {
                sleep(delayMs);
                return repeat(cycle, key, load.workMs(), end);
            });
        }
        List<Future<LongStream>> times = THREADS.invokeAll(tasks);

        StringJoiner answer = new StringJoiner(" ").add(Long.toString(cpuTime().minus(cpuBefore).toNanos() / 1000));
        for (Future<LongStream> ofCaller : times) {
            ofCaller.get().forEach(nanos -> answer.add(Long.toString(nanos / 1000)));
        }
        return answer.toString();
    }

    private static LongStream repeat(Cycle cycle, String key, int workMs, long end) throws InterruptedException {
        LongStream.Builder times = LongStream.builder();
        long now = System.nanoTime();
        do {
            long began = now;
            cycle.run(key, workMs);
            now = System.nanoTime();
            times.add(now - began);
        } while (now - end < 0);
        return times.build();
    }

    private static void sleep(int ms) throws InterruptedException {
        if (ms > 0) {
            Thread.sleep(ms);
        }
    }

    private static Duration cpuTime() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow();
    }
}
