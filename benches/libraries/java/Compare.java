import holdfast.lock.LockClient;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.Lock;
import java.util.function.IntFunction;
import java.util.stream.IntStream;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * {@code Compare URL ROUNDS SECONDS WARM_UP}: threads call {@link Lock#lock} and {@link Lock#unlock} in a loop. Both
 * libraries have their default settings, and take turns. Prints the medians.
 */
final class Compare {
    private static final int THREADS = 50;

    private Compare() {}

    public static void main(String[] arguments) throws Exception {
        int rounds = Integer.parseInt(arguments[1]);
        double seconds = Double.parseDouble(arguments[2]);
        double warmUpSeconds = Double.parseDouble(arguments[3]);
        Config config = new Config();
        config.useSingleServer().setAddress(arguments[0]);
        RedissonClient redisson = Redisson.create(config);
        try (LockClient holdfast = LockClient.connect(arguments[0])) {
            System.out.printf("| per second, %d threads | holdfast-lock | Redisson | ratio |%n", THREADS);
            System.out.println("|---|---:|---:|---:|");
            for (int keys : new int[] {THREADS, 1}) {
                IntFunction<Lock> ours = thread -> holdfast.getLock("ours:" + thread % keys);
                IntFunction<Lock> theirs = thread -> redisson.getLock("theirs:" + thread % keys);
                cyclesPerSecond(ours, warmUpSeconds);
                cyclesPerSecond(theirs, warmUpSeconds);
                double[][] columns = new double[3][rounds];
                for (int round = 0; round < rounds; round++) {
                    columns[0][round] = cyclesPerSecond(ours, seconds);
                    columns[1][round] = cyclesPerSecond(theirs, seconds);
                    columns[2][round] = columns[0][round] / columns[1][round];
                }
                System.out.printf(Locale.ROOT, "| cycles on %s | %.0f | %.0f | %.2fx |%n",
                        keys == 1 ? "one key" : "distinct keys",
                        median(columns[0]), median(columns[1]), median(columns[2]));
            }
        } finally {
            redisson.shutdown();
        }
    }

    private static double cyclesPerSecond(IntFunction<Lock> lockOfThread, double seconds) throws Exception {
        long start = System.nanoTime();
        List<FutureTask<Long>> threads = IntStream.range(0, THREADS)
                .mapToObj(thread -> new FutureTask<>(() -> cycle(lockOfThread.apply(thread), start, seconds)))
                .toList();
        threads.forEach(task -> new Thread(task).start());
        long cycles = 0;
        for (FutureTask<Long> thread : threads) {
            cycles += thread.get();
        }
        return cycles / seconds;
    }

    /** Returns the number of cycles that have ended in time. */
    private static long cycle(Lock lock, long start, double seconds) {
        long cycles = -1;
        do {
            lock.lock();
            lock.unlock();
            cycles++;
        } while (System.nanoTime() - start < seconds * 1e9);
        return cycles;
    }

    private static double median(double[] values) {
        Arrays.sort(values);
        return values[values.length / 2];
    }
}
