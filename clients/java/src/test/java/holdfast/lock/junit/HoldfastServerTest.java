package holdfast.lock.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.lock.LockClient;
import holdfast.lock.LockException;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.extension.RegisterExtension;

@EnabledIfEnvironmentVariable(named = "HOLDFAST_BIN", matches = ".+")
@Timeout(120)
class HoldfastServerTest {
    @RegisterExtension
    static HoldfastServer server = new HoldfastServer();

    @Test
    void secondInstanceIsRefused(LockClient first, LockClient second) {
        first.getLock("orders:42").lock();
        assertFalse(second.getLock("orders:42").tryLock());
    }

    @Test
    void serverAndClientsEndWithTheirClass() {
        long before = ProcessHandle.current().children().count();
        HoldfastServer shared = new HoldfastServer();
        shared.beforeAll(null);
        shared.beforeEach(null);
        LockClient locks = shared.client();
        shared.afterEach(null);
        assertEquals("127.0.0.1:" + shared.port(), locks.ping(Duration.ofMinutes(1)));
        shared.afterAll(null);
        assertThrows(LockException.Closed.class, () -> locks.acquire("key"));
        assertEquals(before, ProcessHandle.current().children().count());
    }

    @Test
    void failedStartSaysWhy() {
        var missing = assertThrows(IllegalStateException.class, () -> ServerProcess.start("./missing", List.of()));
        assertTrue(missing.getMessage().contains("HOLDFAST_BIN"));
        var refused = assertThrows(IllegalStateException.class, new HoldfastServer("--maxmemory", "much")::url);
        assertTrue(refused.getMessage().contains("maxmemory"), refused.getMessage());
    }
}
