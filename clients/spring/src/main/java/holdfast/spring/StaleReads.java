package holdfast.spring;

import java.util.Map;
import java.util.TreeSet;
import org.hibernate.Session;
import org.hibernate.engine.spi.EntityKey;
import org.mybatis.spring.SqlSessionHolder;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Deals with what a thread has read before it gets a lock, and would not read again under the lock. */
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
            if (Present.HIBERNATE) {
                Hibernate.warnOfEntities(resource, policy.site());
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

    /** To clear or refresh the session would drop the caller's changes. */
    private static final class Hibernate {
        static void warnOfEntities(Object resource, CallSite site) {
            if (resource instanceof EntityManagerHolder holder && !site.hasLogged(Hazard.LOADED_ENTITIES)
                    && holder.getEntityManager().getDelegate() instanceof Session session
                    && session.isOpen() && session.getStatistics().getEntityCount() > 0) {
                TreeSet<String> classes = new TreeSet<>();
                for (Object key : session.getStatistics().getEntityKeys()) {
                    classes.add(((EntityKey) key).getEntityName());
                }
                site.warn(Hazard.LOADED_ENTITIES, classes);
            }
        }
    }
}
