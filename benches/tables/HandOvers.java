import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.Lock;
import java.util.function.ToDoubleFunction;
import java.util.stream.IntStream;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * {@code HandOvers ADDRESS CLIENTS WORK_MS WARM_UP_SECONDS}: clients of Redisson compete for one lock. Each is an
 * instance of its own, as in separate processes, with the small pools that one thread needs. Input and output are
 * those of ../load/main.rs.
 */
final class HandOvers {
    private HandOvers() {}

    private record Cycle(double waitMs, double wholeMs) {}

    public static void main(String[] arguments) throws Exception {
        // Otherwise the threads of Redisson would keep the process alive.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        Config config = new Config().setNettyThreads(2).setThreads(2);
        config.useSingleServer().setAddress("redis://" + arguments[0]).setConnectionMinimumIdleSize(2);
        List<RedissonClient> clients =
                IntStream.range(0, Integer.parseInt(arguments[1])).mapToObj(number -> Redisson.create(config)).toList();
        List<Lock> locks = clients.stream().<Lock>map(client -> client.getLock("redisson:busy")).toList();
        round(locks, Double.parseDouble(arguments[3]), 0);
        for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
            System.out.println(round(locks, Double.parseDouble(input.next()), Long.parseLong(arguments[2])));
        }
        clients.forEach(RedissonClient::shutdown);
    }

    private static String round(List<Lock> locks, double seconds, long workMs) throws Exception {
        long start = System.nanoTime();
        List<FutureTask<List<Cycle>>> tasks = locks.stream()
                .map(lock -> new FutureTask<>(() -> repeat(lock, start + (long) (seconds * 1e9), workMs)))
                .toList();
        tasks.forEach(task -> new Thread(task).start());
        List<Cycle> cycles = new ArrayList<>();
        for (FutureTask<List<Cycle>> task : tasks) {
            cycles.addAll(task.get());
        }
        double took = (System.nanoTime() - start) / 1e9;
        return cycles.size() + " " + took + " " + medianAndP99(cycles, Cycle::waitMs) + " "
                + medianAndP99(cycles, Cycle::wholeMs);
    }

    private static String medianAndP99(List<Cycle> cycles, ToDoubleFunction<Cycle> time) {
        double[] timesMs = cycles.stream().mapToDouble(time).sorted().toArray();
        return timesMs[timesMs.length / 2] + " " + timesMs[timesMs.length * 99 / 100];
    }

    private static List<Cycle> repeat(Lock lock, long end, long workMs) throws InterruptedException {
        List<Cycle> cycles = new ArrayList<>();
        do {
            long start = System.nanoTime();
            lock.lock();
            double waitMs = (System.nanoTime() - start) / 1e6;
            Thread.sleep(workMs);
            lock.unlock();
            Thread.sleep(workMs);
            cycles.add(new Cycle(waitMs, (System.nanoTime() - start) / 1e6));
        } while (System.nanoTime() < end);
        return cycles;
    }
}
