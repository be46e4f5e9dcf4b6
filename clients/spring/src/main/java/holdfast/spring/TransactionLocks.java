package holdfast.spring;

import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The locks that were taken inside one transaction. They last until its completion. */
final class TransactionLocks implements TransactionSynchronization {
    private final Set<Grant> grants = new LinkedHashSet<>();
    private final Map<FencedDatabase, Fence> fences = new HashMap<>();
    /** Null while nothing speaks against the commit. */
    private Runnable refusal;

    private TransactionLocks() {}

    static boolean isInTransaction() {
        return TransactionSynchronizationManager.isActualTransactionActive()
                && TransactionSynchronizationManager.isSynchronizationActive();
    }

    /** Null unless the thread's transaction has locks. */
    static TransactionLocks current() {
        if (isInTransaction()) {
            for (TransactionSynchronization each : TransactionSynchronizationManager.getSynchronizations()) {
                if (each instanceof TransactionLocks locks) {
                    return locks;
                }
            }
        }
        return null;
    }

    /** Null outside of a transaction. */
    static TransactionLocks join() {
        TransactionLocks locks = current();
        if (locks == null && isInTransaction()) {
            locks = new TransactionLocks();
            TransactionSynchronizationManager.registerSynchronization(locks);
        }
        return locks;
    }

    void keep(Grant grant) {
        if (grants.add(grant)) {
            grant.enter();
        }
    }

    /** Runs {@code objection} before the commit. If it throws, the transaction rolls back. */
    void refuseCommit(Runnable objection) {
        refusal = objection;
    }

    /** The rows stay locked until the completion, so the next holder waits for that. */
    void store(Fence fence, CallSite site) {
        fence.rows().values().forEach(grant -> grant.fencedIn = this);
        fence.store(site);
        fences.computeIfAbsent(fence.database(), database -> new Fence(database, new TreeMap<>()))
                .rows().putAll(fence.rows());
    }

    /** Deletes the rows within the transaction, which needs no second connection. A rollback removes them too. */
    void beforeCommit(PlatformTransactionManager manager) {
        if (refusal != null) {
            refusal.run();
        }
        grants.forEach(grant -> grant.hold.check());
        for (Fence fence : fences.values()) {
            if (fence.database().isManagedBy(manager)) {
                fence.verifyAndDelete();
            }
        }
    }

    @Override
    public void afterCompletion(int status) {
        for (Grant grant : grants) {
            if (grant.fencedIn == this) {
                grant.fencedIn = null;
            }
            grant.leave();
            grant.release();
        }
    }

    /** Listeners that run after the commit take their own locks. */
    @Override
    public int getOrder() {
        return HIGHEST_PRECEDENCE;
    }
}
