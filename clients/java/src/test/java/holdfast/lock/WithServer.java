package holdfast.lock;

import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.lock.junit.HoldfastServer;
import io.lettuce.core.RedisClient;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

/** Gives each test a server, a client, and what that client tells. redis-tests/libraries has the shared scenarios. */
@Timeout(120)
abstract class WithServer {
    static final LockOptions EXCLUSIVE = LockOptions.exclusive();
    private static final java.util.logging.Logger LOG = java.util.logging.Logger.getLogger("holdfast.lock");

    @RegisterExtension
    final HoldfastServer server = new HoldfastServer();
    final String key = "schlüssel";
    final BlockingQueue<LockEvent> events = new LinkedBlockingQueue<>();
    final List<String> log = new CopyOnWriteArrayList<>();
    LockClient locks;

    @BeforeEach
    void connect() {
        LOG.setFilter(record -> !log.add(record.getMessage()));
        locks = LockClient.builder(server.url()).listener(events::add).build();
    }

    @AfterEach
    void close() {
        locks.close();
    }

    /** Deletes the key as an operator would. */
    void delete() {
        RedisClient redis = RedisClient.create(server.url());
        assertEquals(1, redis.connect().sync().del(key));
        redis.shutdown();
    }

    boolean hasLogged(String text) {
        return log.stream().anyMatch(line -> line.contains(text));
    }

    static <T> CompletableFuture<T> inThread(Supplier<T> task) {
        return CompletableFuture.supplyAsync(task, run -> new Thread(run).start());
    }

    static boolean isFreeForAnotherThread(FencedLock lock) {
        return inThread(() -> {
            boolean isFree = lock.tryLock();
            if (isFree) {
                lock.unlock();
            }
            return isFree;
        }).join();
    }

    static void waitUntil(BooleanSupplier condition) throws InterruptedException {
        while (!condition.getAsBoolean()) {
            Thread.sleep(20);
        }
    }
}
