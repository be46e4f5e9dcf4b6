package holdfast.lock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;

/** The examples of the README and of docs/guides/languages.md, as redis-tests/libraries checks. */
@EnabledIfEnvironmentVariable(named = "HOLDFAST_BIN", matches = ".+")
class RecipesTest extends WithServer {
    private final List<Long> writes = new CopyOnWriteArrayList<>();

    @Test
    void firstExample() throws Exception {
        String urls = server.url();
        LockClient locks = LockClient.connect(urls); // "redis://a,b,c"; one client for the process
        LockOptions options = LockOptions.exclusive().waitAtMost(Duration.ofSeconds(5));
        String receipt = locks.withLock("orders:42", options, hold -> {
            hold.check(); // throws LockException.Lost, as the end of the call does
            return pay(hold.token());
        });
        assertEquals("paid", receipt);
        assertEquals(List.of(), locks.holders("orders:42"));
        locks.close();
    }

    @Test
    void scheduledJobRunsOnOneInstance() throws Exception {
        for (LockClient locks : List.of(server.client(), server.client())) {
            LockOptions hourly = LockOptions.exclusive()
                    .holdAtLeast(Duration.ofMinutes(5))
                    .holdAtMost(Duration.ofMinutes(50));
            locks.runIfFree("jobs:payroll", hourly, hold -> pay(hold.token()));
            locks.close();
        }
        assertEquals(1, writes.size());
    }

    @Test
    void shutdownWaitsForTheHolder() throws Exception {
        Hold hold = locks.acquire(key);
        CompletableFuture<Hold> waiter = locks.acquireAsync(List.of(key), EXCLUSIVE);
        Thread drain = new Thread(() -> locks.drain(Duration.ofSeconds(25)));
        Runtime.getRuntime().addShutdownHook(drain);
        assertTrue(Runtime.getRuntime().removeShutdownHook(drain));
        drain.start();
        assertInstanceOf(LockException.Closed.class, assertThrows(ExecutionException.class, waiter::get).getCause());
        assertTrue(hold.isHeld() && drain.isAlive());
        hold.close();
        drain.join();
        assertEquals(List.of(), server.client().holders(key));
    }

    @Test
    void asynchronousWork() {
        CompletableFuture<String> receipt = locks
                .withLockAsync(List.of("orders:42"), LockOptions.exclusive(),
                        hold -> CompletableFuture.supplyAsync(() -> pay(hold.token())))
                .orTimeout(30, TimeUnit.SECONDS);
        assertEquals("paid", receipt.join());
        assertEquals(List.of(), locks.holders("orders:42"));
    }

    @Test
    void codeForRedisson() throws Exception {
        FencedLock lock = locks.getLock("orders:42");
        try {
            if (lock.tryLock(5, -1, TimeUnit.SECONDS)) {
                pay(lock.token());
            }
        } finally {
            if (lock.isHeldByCurrentThread()) {
                lock.unlock();
            }
        }
        assertEquals(1, writes.size());
        assertFalse(lock.isLocked());
    }

    private String pay(long token) {
        writes.add(token);
        return "paid";
    }
}
