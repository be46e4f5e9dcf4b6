package holdfast.spring;

import java.util.Map;
import org.mybatis.spring.SqlSessionHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Deals with what a thread has read before it gets a lock, and would not read again under the lock. JPA needs the
 * grant for that, and has {@link LoadedEntities}.
 */
final class StaleReads {
    private StaleReads() {}

    /** This runs before the wait, so that a refused call takes no lock. The thread reads nothing until the grant. */
    static void check(LockPolicy policy) {
        Map<Object, Object> resources = TransactionSynchronizationManager.getResourceMap();
        if (resources.isEmpty()
                || !policy.joinsTransaction() && TransactionSynchronizationManager.isActualTransactionActive()) {
            return;
        }
        for (Object resource : resources.values().toArray()) {
            if (Present.JDBC) {
                Snapshots.check(resource, policy);
            }
            if (Present.MYBATIS) {
                MyBatis.clearCache(resource);
            }
        }
    }

    private static final class MyBatis {
        static void clearCache(Object resource) {
            if (resource instanceof SqlSessionHolder holder) {
                holder.getSqlSession().clearCache();
            }
        }
    }
}
