import holdfast.lock.Hold;
import holdfast.lock.Holder;
import holdfast.lock.Leader;
import holdfast.lock.LeaderObserver;
import holdfast.lock.LockClient;
import holdfast.lock.LockEvent;
import holdfast.lock.LockException;
import holdfast.lock.LockOptions;
import holdfast.lock.LossReason;
import io.lettuce.core.RedisClient;
import io.lettuce.core.SslOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import java.io.BufferedReader;
import java.io.File;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.Function;
import java.util.logging.Logger;
import java.util.stream.Collectors;

/** The driver of clients/java. README.md of the suite has the protocol. */
final class Driver {
    private static final Logger LOG = Logger.getLogger("holdfast.lock");

    private final String how;
    private final Map<String, Runnable> cancellations = new HashMap<>();
    private final Map<String, Hold> holds = new ConcurrentHashMap<>();
    /** The work of a scoped call ends with its future. */
    private final Map<String, CompletableFuture<Void>> works = new HashMap<>();
    /** The thread of each blocking task, which can make further requests until the release. */
    private final Map<String, ExecutorService> threads = new ConcurrentHashMap<>();
    private List<String> lastKeys;
    private volatile LockClient locks;

    private Driver(String how, String addresses) {
        this.how = how;
        this.locks = connect(addresses);
    }

    public static void main(String[] arguments) {
        LOG.setFilter(record -> {
            System.out.println("- log " + record.getMessage());
            return record.getThrown() != null;
        });
        Driver driver = new Driver(arguments[0], arguments[1]);
        System.out.println("- ready");
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).lines().forEach(driver::run);
    }

    private LockClient connect(String addresses) {
        LockClient.Builder builder = switch (how) {
            case "client" -> LockClient.builder(RedisClient.create(addresses));
            case "sentinel" -> LockClient.builder(RedisClient.create("redis-sentinel://" + addresses + "#mymaster"));
            case "cluster" -> LockClient.builder(RedisClusterClient.create("redis://" + addresses));
            default -> LockClient.builder(addresses);
        };
        if (System.getenv("DRIVER_CA") != null && addresses.matches("(rediss|valkeys):.*")) {
            builder.ssl(SslOptions.builder().trustManager(new File(System.getenv("DRIVER_CA"))).build());
        }
        if (System.getenv("DRIVER_PASSWORD") != null) {
            builder.password(System.getenv("DRIVER_PASSWORD"));
        }
        if (System.getenv("DRIVER_EVENTS") != null) {
            builder.listener(Driver::print);
        }
        return builder.keyPrefix(System.getenv().getOrDefault("DRIVER_PREFIX", "")).build();
    }

    private void run(String line) {
        String[] words = line.split(" ");
        String id = words[1];
        try {
            switch (words[0]) {
                case "lock" -> lock(id, List.of(words[2].split(",")), options(words, words[5], words[6]));
                case "scoped" -> scoped(id, words[2], options(words, "exclusive", "-"), words[4].equals("skip"));
                case "guessed" -> threads.get(words[5]).execute(
                        () -> reportHold(id, () -> locks.acquire(words[2], options(words, "exclusive", "-"))));
                case "campaign" -> inThread(id,
                        () -> locks.campaign(words[2], words[4], LockOptions.exclusive().ttl(millis(words[3]))));
                case "release" -> release(id);
                case "fail" -> works.remove(id).completeExceptionally(new IllegalStateException("the work fails"));
                case "cancel" -> cancellations.get(id).run();
                case "observe" -> inThread(id, () -> observe(id, words[2]));
                default -> answer(id, () -> manage(line.split(" ", 3)));
            }
        } catch (IllegalArgumentException error) {
            report(id, null, error);
        }
    }

    private String manage(String[] words) {
        LockClient present = locks;
        return switch (words[0]) {
            case "holders" -> present.holders(words[2]).stream().map(Driver::word).reduce("holders", String::concat);
            case "drain" -> "drained " + present.drain(millis(words[2]));
            case "close" -> {
                present.close();
                yield "closed";
            }
            case "connect" -> {
                locks = connect(words[2]);
                present.close();
                yield "connected";
            }
            default -> throw new IllegalStateException("unknown command " + words[0]);
        };
    }

    private LockOptions options(String[] words, String mode, String parent) {
        LockOptions options = switch (mode) {
            case "exclusive" -> LockOptions.exclusive();
            case "shared" -> LockOptions.shared();
            default -> LockOptions.limit(Integer.parseInt(mode));
        };
        for (String word : words) {
            options = word.startsWith("most=") ? options.holdAtMost(millis(word.split("=")[1])) : options;
            options = word.startsWith("least=") ? options.holdAtLeast(millis(word.split("=")[1])) : options;
            options = word.startsWith("name=") ? options.named(word.split("=")[1]) : options;
        }
        options = words[4].matches("-1|skip") ? options : options.waitAtMost(millis(words[4]));
        return (parent.equals("-") ? options : options.inside(holds.get(parent))).ttl(millis(words[3]));
    }

    /** Some tasks use a future. The first for a key uses a thread, as the parent of a guess must. */
    private void lock(String id, List<String> keys, LockOptions options) {
        boolean usesThread = !keys.equals(lastKeys) || cancellations.size() % 3 == 0;
        lastKeys = keys;
        if (usesThread && threads.size() < 500) {
            inThread(id, () -> locks.acquire(keys, options));
        } else {
            CompletableFuture<Hold> future = locks.acquireAsync(keys, options);
            cancellations.put(id, () -> future.cancel(false));
            future.whenComplete((hold, error) -> report(id, hold, error));
        }
    }

    private void scoped(String id, String key, LockOptions options, boolean skips) {
        CompletableFuture<Void> end = new CompletableFuture<>();
        works.put(id, end);
        Function<Hold, CompletableFuture<String>> work = hold -> {
            report(id, hold, null);
            return end.thenApply(_ -> "released");
        };
        if (skips) {
            answer(id, () -> locks.runIfFree(key, options, hold -> work.apply(hold).get()) ? "released" : "skipped");
        } else {
            answer(id, () -> locks.withLock(key, options, hold -> work.apply(hold).get()));
        }
    }

    private void release(String id) {
        Hold hold = holds.remove(id);
        endThread(id);
        if (works.containsKey(id)) {
            works.remove(id).complete(null);
        } else {
            hold.releaseAsync().whenComplete(
                    (_, error) -> System.out.println(error == null ? id + " released" : failure(id, error)));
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
        ExecutorService thread = Executors.newSingleThreadExecutor(Thread.ofPlatform().daemon().factory());
        CompletableFuture<Thread> started = new CompletableFuture<>();
        threads.put(id, thread);
        thread.execute(() -> {
            started.complete(Thread.currentThread());
            reportHold(id, task);
        });
        cancellations.put(id, () -> started.thenAccept(Thread::interrupt));
    }

    private void endThread(String id) {
        Optional.ofNullable(threads.remove(id)).ifPresent(ExecutorService::shutdown);
    }

    private void reportHold(String id, Callable<Hold> task) {
        try {
            report(id, task.call(), null);
        } catch (Exception error) {
            report(id, null, error);
            endThread(id);
        }
    }

    private static void answer(String id, Callable<String> task) {
        Thread.ofPlatform().daemon().start(() -> {
            try {
                System.out.println(id + " " + task.call());
            } catch (Exception error) {
                System.out.println(failure(id, error));
            }
        });
    }

    private static String word(Holder holder) {
        return " " + holder.owner() + "," + holder.token().orElse(0) + "," + holder.held().toMillis() + ","
                + holder.left().map(Duration::toMillis).orElse(-1L);
    }

    private static void print(LockEvent event) {
        System.out.println("- event " + event.kind().name().toLowerCase(Locale.ROOT) + " "
                + String.join(",", event.keys()) + " " + event.duration().toMillis() + " "
                + event.reason().map(LossReason::toString).orElse("-"));
    }

    private void report(String id, Hold hold, Throwable error) {
        if (error != null) {
            System.out.println(failure(id, error));
            return;
        }
        holds.put(id, hold);
        String tokens = hold.tokens().stream().map(String::valueOf).collect(Collectors.joining(","));
        System.out.println(id + " held " + tokens + " " + hold.owner());
        hold.lost().thenRun(() -> System.out.println(id + " lost " + hold.lossReason().orElseThrow()));
    }

    private static String failure(String id, Throwable error) {
        String kind = "other";
        if (error instanceof CancellationException || error instanceof InterruptedException) {
            kind = "cancelled";
        } else if (error instanceof LockException.Lost lost) {
            kind = "lost " + lost.reason();
        } else if (error.getClass().getSuperclass() == LockException.class) {
            kind = error.getClass().getSimpleName().toLowerCase(Locale.ROOT);
        }
        return id + " error " + kind + " " + error.toString().replace('\n', ' ');
    }

    private static Duration millis(String number) {
        return Duration.ofMillis(Long.parseLong(number));
    }
}
