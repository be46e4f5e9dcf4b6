import holdfast.lock.LockClient;
import holdfast.spring.DistributedLock;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.FutureTask;
import java.util.function.IntConsumer;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;

/**
 * {@code Compare ROUNDS SECONDS WARM_UP}: threads lock distinct keys in a loop. The two ways of each row take turns.
 * Prints the medians.
 */
final class Compare {
    private static final int THREADS = 50;

    private Compare() {}

    @EnableAutoConfiguration
    static class Methods {
        @DistributedLock(key = "'orders:' + #id")
        void locked(int id) {}

        @DistributedLock(key = "'orders:' + #id")
        @Transactional
        void transaction(int id, IntConsumer work) {
            work.accept(id);
        }

        @DistributedLock(key = "'orders:' + #id", fenced = true)
        @Transactional
        void fenced(int id, IntConsumer work) {
            work.accept(id);
        }
    }

    private interface Cycle {
        void run(int thread) throws InterruptedException;
    }

    private record Sample(double rate, double cpuMicros) {}

    public static void main(String[] arguments) throws Exception {
        SpringApplicationBuilder application = new SpringApplicationBuilder(Methods.class).properties(
                "logging.level.root=warn", "spring.main.banner-mode=off", "spring.sql.init.mode=always",
                "spring.sql.init.schema-locations=classpath:holdfast/fence-postgresql.sql");
        try (var context = application.run(); LockClient plain = LockClient.connect(System.getenv("HOLDFAST_URL"))) {
            Methods methods = context.getBean(Methods.class);
            JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
            jdbc.execute("CREATE TABLE counter (id INT PRIMARY KEY, amount INT)");
            jdbc.update("INSERT INTO counter SELECT generate_series(0, ?), 0", THREADS);
            IntConsumer update = id -> jdbc.update("UPDATE counter SET amount = amount + 1 WHERE id = ?", id);
            System.out.println("| A, B | cycles of A per second | of B | B / A | CPU of the JVM, A | B |");
            System.out.println("|---|---:|---:|---:|---:|---:|");
            compare("library, annotation", id -> plain.acquire("orders:" + id).close(), methods::locked, arguments);
            compare("one UPDATE without, with the fence",
                    id -> methods.transaction(id, update), id -> methods.fenced(id, update), arguments);
        }
    }

    private static void compare(String title, Cycle first, Cycle second, String[] arguments) throws Exception {
        double seconds = Double.parseDouble(arguments[1]);
        for (int warmUp = 0; warmUp < Integer.parseInt(arguments[2]); warmUp++) {
            measure(first, 1);
            measure(second, 1);
        }
        double[][] rounds = new double[Integer.parseInt(arguments[0])][];
        for (int round = 0; round < rounds.length; round++) {
            Sample a = measure(first, seconds);
            Sample b = measure(second, seconds);
            rounds[round] = new double[] {a.rate, b.rate, b.rate / a.rate, a.cpuMicros, b.cpuMicros};
        }
        Object[] medians = IntStream.range(0, rounds[0].length).mapToObj(column ->
                Stream.of(rounds).map(round -> round[column]).sorted().toList().get(rounds.length / 2)).toArray();
        System.out.printf(Locale.ROOT, "| " + title + " | %.0f | %.0f | %.2f | %.0f us | %.0f us |%n", medians);
    }

    private static Sample measure(Cycle cycle, double seconds) throws Exception {
        long start = System.nanoTime();
        long cpuBefore = cpuNanos();
        List<FutureTask<Long>> threads = IntStream.range(0, THREADS).mapToObj(thread -> new FutureTask<>(() -> {
            long count = 0;
            for (; System.nanoTime() - start < seconds * 1e9; count++) {
                cycle.run(thread);
            }
            return count;
        })).toList();
        threads.forEach(task -> new Thread(task).start());
        long cycles = 0;
        for (FutureTask<Long> thread : threads) {
            cycles += thread.get();
        }
        return new Sample(cycles * 1e9 / (System.nanoTime() - start), (cpuNanos() - cpuBefore) / 1e3 / cycles);
    }

    private static long cpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }
}
