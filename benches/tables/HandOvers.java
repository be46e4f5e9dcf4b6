import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.Lock;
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
        List<FutureTask<List<Double>>> tasks = locks.stream()
                .map(lock -> new FutureTask<>(() -> repeat(lock, start + (long) (seconds * 1e9), workMs)))
                .toList();
        tasks.forEach(task -> new Thread(task).start());
        List<Double> waitsMs = new ArrayList<>();
        for (FutureTask<List<Double>> task : tasks) {
            waitsMs.addAll(task.get());
        }
        double took = (System.nanoTime() - start) / 1e9;
        waitsMs.sort(null);
        int cycles = waitsMs.size();
        return cycles + " " + took + " " + waitsMs.get(cycles / 2) + " " + waitsMs.get(cycles * 99 / 100);
    }

    private static List<Double> repeat(Lock lock, long end, long workMs) throws InterruptedException {
        List<Double> waitsMs = new ArrayList<>();
        do {
            long start = System.nanoTime();
            lock.lock();
            waitsMs.add((System.nanoTime() - start) / 1e6);
            Thread.sleep(workMs);
            lock.unlock();
            Thread.sleep(workMs);
        } while (System.nanoTime() < end);
        return waitsMs;
    }
}
