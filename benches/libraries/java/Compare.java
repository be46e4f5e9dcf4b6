import holdfast.lock.LockClient;
import io.lettuce.core.RedisClient;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.output.IntegerOutput;
import io.lettuce.core.protocol.CommandArgs;
import io.lettuce.core.protocol.ProtocolKeyword;
import java.nio.charset.StandardCharsets;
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
 * {@code Compare URL ROUNDS SECONDS WARM_UP RIVAL}: threads take and release a lock in a loop. The library and its
 * rival have their default settings, and take turns. Prints the medians.
 */
record Compare(String url, int rounds, double seconds, double warmUpSeconds) {
    private static final int THREADS = 50;
    private static final int CLIENTS = 20;

    private enum Verb implements ProtocolKeyword {
        LOCK, UNLOCK;

        @Override
        public byte[] getBytes() {
            return name().getBytes(StandardCharsets.US_ASCII);
        }
    }

    public static void main(String[] arguments) throws Exception {
        Compare compare = new Compare(arguments[0], Integer.parseInt(arguments[1]),
                Double.parseDouble(arguments[2]), Double.parseDouble(arguments[3]));
        if (arguments[4].equals("block")) {
            compare.withBlock();
        } else {
            compare.withRedisson();
        }
    }

    private void withRedisson() throws Exception {
        Config config = new Config();
        config.useSingleServer().setAddress(url);
        RedissonClient redisson = Redisson.create(config);
        try (LockClient holdfast = LockClient.connect(url)) {
            printHead(THREADS + " threads", "Redisson");
            for (int keys : new int[] {THREADS, 1}) {
                printRow(keys == 1 ? "cycles on one key" : "cycles on distinct keys", THREADS,
                        thread -> cycleOf(holdfast.getLock("ours:" + thread % keys)),
                        thread -> cycleOf(redisson.getLock("theirs:" + thread % keys)));
            }
        } finally {
            redisson.shutdown();
        }
    }

    /** Each thread has a client or a connection of its own, as separate processes would. */
    private void withBlock() throws Exception {
        try (RedisClient redis = RedisClient.create(url)) {
            printHead(CLIENTS + " clients", "LOCK .. BLOCK");
            printRow("hand-overs of one key", CLIENTS, thread -> cycleOf(LockClient.using(redis).getLock("ours")),
                    thread -> cycleOf(redis.connect()));
        }
    }

    private static Runnable cycleOf(Lock lock) {
        return () -> {
            lock.lock();
            lock.unlock();
        };
    }

    private static Runnable cycleOf(StatefulRedisConnection<String, String> connection) {
        return () -> {
            String owner = Thread.currentThread().getName() + ":" + System.nanoTime();
            send(connection, Verb.LOCK, "theirs", owner, "PX", "30000", "BLOCK", "0");
            send(connection, Verb.UNLOCK, "theirs", owner);
        };
    }

    private static void send(StatefulRedisConnection<String, String> connection, Verb verb, String... words) {
        connection.sync().dispatch(
                verb, new IntegerOutput<>(StringCodec.UTF8), new CommandArgs<>(StringCodec.UTF8).addValues(words));
    }

    private static void printHead(String load, String rival) {
        System.out.printf("| per second, %s | holdfast-lock | %s | ratio |%n|---|---:|---:|---:|%n", load, rival);
    }

    private void printRow(String title, int threads, IntFunction<Runnable> ourCycle, IntFunction<Runnable> theirCycle)
            throws Exception {
        List<Runnable> ours = IntStream.range(0, threads).mapToObj(ourCycle).toList();
        List<Runnable> theirs = IntStream.range(0, threads).mapToObj(theirCycle).toList();
        cyclesPerSecond(ours, warmUpSeconds);
        cyclesPerSecond(theirs, warmUpSeconds);
        double[][] columns = new double[3][rounds];
        for (int round = 0; round < rounds; round++) {
            columns[0][round] = cyclesPerSecond(ours, seconds);
            columns[1][round] = cyclesPerSecond(theirs, seconds);
            columns[2][round] = columns[0][round] / columns[1][round];
        }
        System.out.printf(Locale.ROOT, "| %s | %.0f | %.0f | %.2fx |%n",
                title, median(columns[0]), median(columns[1]), median(columns[2]));
    }

    private static double cyclesPerSecond(List<Runnable> ofThreads, double seconds) throws Exception {
        long start = System.nanoTime();
        List<FutureTask<Long>> threads =
                ofThreads.stream().map(cycle -> new FutureTask<>(() -> repeat(cycle, start, seconds))).toList();
        threads.forEach(task -> new Thread(task).start());
        long cycles = 0;
        for (FutureTask<Long> thread : threads) {
            cycles += thread.get();
        }
        return cycles / seconds;
    }

    /** Returns the number of cycles that have ended in time. */
    private static long repeat(Runnable cycle, long start, double seconds) {
        long cycles = -1;
        do {
            cycle.run();
            cycles++;
        } while (System.nanoTime() - start < seconds * 1e9);
        return cycles;
    }

    private static double median(double[] values) {
        Arrays.sort(values);
        return values[values.length / 2];
    }
}
