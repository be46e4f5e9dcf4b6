import holdfast.lock.Hold;
import holdfast.lock.Leader;
import holdfast.lock.LeaderObserver;
import holdfast.lock.LockClient;
import holdfast.lock.LockException;
import holdfast.lock.LockOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.SslOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import java.io.BufferedReader;
import java.io.File;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;

/** The driver of clients/java. README.md of the suite has the protocol. */
final class Driver {
    private final LockClient locks;
    private final Map<String, Runnable> cancellations = new HashMap<>();
    private final Map<String, Hold> holds = new ConcurrentHashMap<>();

    private Driver(LockClient locks) {
        this.locks = locks;
    }

    public static void main(String[] arguments) {
        Driver driver = new Driver(connect(arguments[0], arguments[1]));
        System.out.println("- ready");
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> driver.run(line.split(" ")));
    }

    private static LockClient connect(String how, String addresses) {
        String trusted = System.getenv("DRIVER_CA");
        return switch (how) {
            case "client" -> LockClient.using(RedisClient.create(addresses));
            case "sentinel" -> LockClient.using(RedisClient.create("redis-sentinel://" + addresses + "#mymaster"));
            case "cluster" -> LockClient.using(RedisClusterClient.create("redis://" + addresses));
            default -> trusted == null ? LockClient.connect(addresses) : LockClient.builder(addresses)
                    .ssl(SslOptions.builder().trustManager(new File(trusted)).build())
                    .build();
        };
    }

    private void run(String[] words) {
        String id = words[1];
        try {
            switch (words[0]) {
                case "lock" -> lock(id, List.of(words[2].split(",")), options(words[3], words[4], words[5], words[6]));
                case "campaign" -> inThread(id,
                        () -> locks.campaign(words[2], words[4], LockOptions.exclusive().ttl(millis(words[3]))));
                case "release" -> holds.remove(id).releaseAsync().whenComplete(
                        (unused, error) -> System.out.println(error == null ? id + " released" : failure(id, error)));
                case "cancel" -> cancellations.get(id).run();
                case "observe" -> inThread(id, () -> observe(id, words[2]));
                default -> throw new IllegalStateException("unknown command " + words[0]);
            }
        } catch (IllegalArgumentException error) {
            report(id, null, error);
        }
    }

    private LockOptions options(String ttl, String wait, String mode, String parent) {
        LockOptions options = switch (mode) {
            case "exclusive" -> LockOptions.exclusive();
            case "shared" -> LockOptions.shared();
            default -> LockOptions.limit(Integer.parseInt(mode));
        };
        options = wait.equals("-1") ? options : options.waitAtMost(millis(wait));
        return (parent.equals("-") ? options : options.inside(holds.get(parent))).ttl(millis(ttl));
    }

    /** Some tasks use a thread, and the others a future. */
    private void lock(String id, List<String> keys, LockOptions options) {
        if (cancellations.size() % 3 == 0 && Thread.activeCount() < 500) {
            inThread(id, () -> locks.acquire(keys, options));
        } else {
            CompletableFuture<Hold> future = locks.acquireAsync(keys, options);
            cancellations.put(id, () -> future.cancel(false));
            future.whenComplete((hold, error) -> report(id, hold, error));
        }
    }

    private Hold observe(String id, String key) throws InterruptedException {
        try (LeaderObserver observer = locks.observe(key)) {
            while (true) {
                Leader leader = observer.next().orElse(new Leader("-", 0));
                System.out.println(id + " leader " + leader.token() + " " + leader.name());
            }
        }
    }

    private void inThread(String id, Callable<Hold> task) {
        Thread thread = new Thread(() -> {
            try {
                report(id, task.call(), null);
            } catch (Exception error) {
                report(id, null, error);
            }
        });
        thread.setDaemon(true);
        thread.start();
        cancellations.put(id, thread::interrupt);
    }

    private void report(String id, Hold hold, Throwable error) {
        if (error != null) {
            System.out.println(failure(id, error));
            return;
        }
        holds.put(id, hold);
        String tokens = hold.tokens().stream().map(String::valueOf).collect(Collectors.joining(","));
        System.out.println(id + " held " + tokens + " " + hold.owner());
        hold.lost().thenRun(() -> System.out.println(id + " lost"));
    }

    private static String failure(String id, Throwable error) {
        String kind = "other";
        if (error instanceof CancellationException || error instanceof InterruptedException) {
            kind = "cancelled";
        } else if (error.getClass().getSuperclass() == LockException.class) {
            kind = error.getClass().getSimpleName().toLowerCase(Locale.ROOT);
        }
        return id + " error " + kind + " " + error.toString().replace('\n', ' ');
    }

    private static Duration millis(String number) {
        return Duration.ofMillis(Long.parseLong(number));
    }
}
