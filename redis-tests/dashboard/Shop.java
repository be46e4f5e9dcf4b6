import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * The shop of incident.py, on two clients of Redisson with default settings. The argument is the port. Runs a minute for
 * each line of its input, "good" or "bad", and prints what its callers saw as JSON.
 */
class Shop {
    static final ExecutorService POOL = Executors.newFixedThreadPool(11);
    static final Map<String, Integer> SEEN = new ConcurrentHashMap<>();
    static final AtomicInteger ORDERS = new AtomicInteger();
    static final List<RedissonClient> CLIENTS = new ArrayList<>();

    public static void main(String[] arguments) throws Exception {
        while (CLIENTS.size() < 2) {
            Config config = new Config();
            config.useSingleServer().setAddress("redis://127.0.0.1:" + arguments[0]);
            CLIENTS.add(Redisson.create(config));
        }
        System.out.println("started");
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; SEEN.clear()) {
            runMinute(line.equals("bad"));
            System.out.println(SEEN.toString().replace('=', ':'));
        }
        Runtime.getRuntime().halt(0);
    }

    static void runMinute(boolean isBad) throws Exception {
        Future<?> restock = POOL.submit(() -> {
            for (int nth = 0; isBad && nth < 2; nth++) {
                call(0, "stock:7", 900, 60_000);
            }
            return null;
        });
        List<Callable<Object>> work = new ArrayList<>();
        for (int thread = 0; thread < 10; thread++) {
            int nth = thread;
            work.add(() -> {
                if (nth < 6) {
                    call(nth, "stock:" + (10 + nth), 10, 60_000);
                    do {
                        call(nth, "stock:7", 10, isBad ? 600 : 60_000);
                    } while (!restock.isDone());
                }
                for (int order = 0; nth >= 6 && order < 3; order++) {
                    call(nth, "orders:" + ORDERS.getAndIncrement(), isBad ? 400 : 30, 60_000);
                }
                return null;
            });
        }
        call(0, "report:daily", 0, 0);
        for (Future<?> done : POOL.invokeAll(work)) {
            done.get();
        }
        restock.get();
    }

    static void call(int thread, String key, long holdMs, long waitMs) throws InterruptedException {
        RLock lock = CLIENTS.get(thread % 2).getLock(key);
        String outcome = waitMs > 0 ? "gave-up" : "refused";
        if (waitMs > 0 ? lock.tryLock(waitMs, TimeUnit.MILLISECONDS) : lock.tryLock()) {
            Thread.sleep(holdMs);
            lock.unlock();
            outcome = "granted";
        }
        SEEN.merge('"' + key.split(":")[0] + " " + outcome + '"', 1, Integer::sum);
    }
}
