package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Set;
import org.junit.jupiter.api.Test;
import org.redisson.api.RedissonClient;
import org.redisson.config.ValkeyCapability;

/** With its option for Valkey, Redisson sends CLIENT CAPA on each new connection. */
class ValkeyLockTest extends OnServer {
    @Test
    void client_that_accepts_redirects_takes_a_lock() {
        RedissonClient valkey = Clients.open(config -> config.setValkeyCapabilities(Set.of(ValkeyCapability.REDIRECT)));
        try {
            String name = fresh("valkey");
            assertTrue(valkey.getLock(name).tryLock());
            assertFalse(theirs.getLock(name).tryLock());
            valkey.getLock(name).unlock();
            assertFalse(theirs.getLock(name).isLocked());
        } finally {
            valkey.shutdown();
        }
    }
}
