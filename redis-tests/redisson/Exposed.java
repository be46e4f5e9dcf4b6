import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.function.BiFunction;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * Programs that take a lock before a fault, and use nested calls only after it. The arguments are the addresses of
 * servers. A line on standard input says that the faults are over. Prints a line for each program.
 */
public class Exposed {
    static final int LEASE_S = 20, LONG_S = 300, WORK_S = 45, TASK = 7;
    static final CountDownLatch returned = new CountDownLatch(1);

    interface Step {
        /** Returns the lease that the server has confirmed, in seconds. */
        int run(Job job) throws Exception;
    }

    record Program(String name, Step take, Step inner, boolean repeats) {}

    static final Step SHORT = job -> {
        job.lock.lock(LEASE_S, SECONDS);
        return LEASE_S;
    };
    static final Step SHORT_ASYNC = job -> {
        job.lock.lockAsync(LEASE_S, SECONDS, TASK).get();
        return LEASE_S;
    };
    static final Step RENEWED = job -> {
        job.lock.lock();
        return 30;
    };

    static final List<Program> PROGRAMS = List.of(
            new Program("within", job -> take(job, LONG_S), job -> nest(job, LEASE_S), true),
            new Program("watchdog", RENEWED, job -> {
                RENEWED.run(job);
                job.lock.unlock();
                return job.confirms(30);
            }, true),
            new Program("extend", SHORT, job -> nest(job, LONG_S), false),
            new Program("relay", SHORT_ASYNC, job -> nestAsync(job, LONG_S), false),
            new Program("nested", SHORT, job -> nest(job, LEASE_S), true),
            new Program("async", SHORT_ASYNC, job -> nestAsync(job, LEASE_S), true),
            new Program("again", SHORT, SHORT, true),
            new Program("finally", SHORT, job -> {
                try {
                    return job.confirms(SHORT.run(job));
                } finally {
                    if (job.lock.isHeldByCurrentThread()) job.lock.unlock();
                }
            }, true),
            new Program("multi", SHORT, job -> {
                RLock both = job.client.getMultiLock(job.client.getLock(job.name + ":other"), job.lock);
                if (!both.tryLock(0, LEASE_S, SECONDS)) throw new IllegalStateException("no multi-lock");
                both.unlock();
                return job.confirms(LEASE_S);
            }, true));

    static final Map<String, BiFunction<RedissonClient, String, RLock>> KINDS = Map.of(
            "plain", RedissonClient::getLock,
            "fair", RedissonClient::getFairLock,
            "spin", RedissonClient::getSpinLock,
            "fenced", RedissonClient::getFencedLock,
            "write", (client, name) -> client.getReadWriteLock(name).writeLock(),
            "read", (client, name) -> client.getReadWriteLock(name).readLock());

    static int take(Job job, int leaseS) {
        job.lock.lock(leaseS, SECONDS);
        return leaseS;
    }

    static int nest(Job job, int leaseS) {
        take(job, leaseS);
        job.lock.unlock();
        return job.confirms(leaseS);
    }

    static int nestAsync(Job job, int leaseS) throws Exception {
        job.lock.lockAsync(leaseS, SECONDS, TASK).get();
        job.lock.unlockAsync(TASK).get();
        return job.confirms(leaseS);
    }

    static final class Job {
        String address, name, kind;
        RedissonClient client;
        RLock lock, rival;
        volatile long confirmedUntilMs;
        volatile String error = "-";
        boolean hadSecondHolder;

        /** The release of a read lock takes its lease back, so only the outer one counts. */
        int confirms(int leaseS) {
            return kind.equals("read") ? 0 : leaseS;
        }

        void call(Step step) throws Exception {
            long sentMs = System.currentTimeMillis();
            // A call may ask for less than the last one.
            confirmedUntilMs = Math.min(confirmedUntilMs, sentMs + LEASE_S * 1000);
            int leaseS = step.run(this);
            if (leaseS > 0) confirmedUntilMs = sentMs + leaseS * 1000L;
        }

        /** After an exception, the work goes on until the end of its lease. */
        void run(Program program, CountDownLatch granted) {
            try {
                call(program.take);
                granted.countDown();
                returned.await();
                do {
                    call(program.inner);
                    Thread.sleep(3000);
                } while (program.repeats);
            } catch (Exception thrown) {
                error = thrown.toString();
                for (Throwable cause = thrown; cause != null; cause = cause.getCause()) {
                    if (String.valueOf(cause.getMessage()).contains("ERR forgotten hold")) error = "refused";
                }
            }
        }
    }

    static RedissonClient connect(String address) {
        Config config = new Config();
        config.setNettyThreads(2).useSingleServer().setAddress("redis://" + address);
        return Redisson.create(config);
    }

    public static void main(String[] addresses) throws Exception {
        List<Job> jobs = new ArrayList<>();
        List<Runnable> starts = new ArrayList<>();
        CountDownLatch granted = new CountDownLatch(addresses.length * KINDS.size() * PROGRAMS.size());
        for (String address : addresses) {
            RedissonClient client = connect(address), rival = connect(address);
            KINDS.forEach((kind, open) -> PROGRAMS.forEach(program -> {
                Job job = new Job();
                job.address = address;
                job.name = kind + ":" + program.name;
                job.kind = kind;
                job.client = client;
                job.lock = open.apply(client, job.name);
                String rivalKind = Map.of("read", "write", "fair", "plain").getOrDefault(kind, kind);
                job.rival = KINDS.get(rivalKind).apply(rival, job.name);
                jobs.add(job);
                starts.add(() -> job.run(program, granted));
            }));
        }
        starts.forEach(start -> new Thread(start).start());
        granted.await();
        System.out.println("granted");

        System.in.read();
        returned.countDown();
        for (long endMs = System.currentTimeMillis() + WORK_S * 1000; System.currentTimeMillis() < endMs; ) {
            for (Job job : jobs) {
                long confirmedUntilMs = job.confirmedUntilMs;
                if (job.rival.tryLock(0, LONG_S, SECONDS)) {
                    job.hadSecondHolder |= System.currentTimeMillis() < confirmedUntilMs;
                    job.rival.unlock();
                }
            }
            Thread.sleep(1500);
        }
        jobs.forEach(job -> System.out.printf("%s %s %b %s%n", job.address, job.name, job.hadSecondHolder, job.error));
        System.out.flush();
        Runtime.getRuntime().halt(0);
    }
}
