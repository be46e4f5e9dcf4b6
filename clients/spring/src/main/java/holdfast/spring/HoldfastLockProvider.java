package holdfast.spring;

import holdfast.lock.Hold;
import holdfast.lock.LockClient;
import holdfast.lock.LockException;
import holdfast.lock.LockOptions;
import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Gives ShedLock the key {@code shedlock:NAME}. The lease is renewed until {@code lockAtMostFor}, so the lock of a
 * crashed instance is free after one lease. A lock that is taken inside a transaction lasts until that ends.
 * {@code LockExtender} is not supported.
 */
public final class HoldfastLockProvider implements LockProvider {
    private static final Log LOG = LogFactory.getLog(HoldfastLockProvider.class);

    private final LockClient client;
    private final LockOptions options;

    /** The starter creates this bean, unless the application has another {@code LockProvider}. */
    public HoldfastLockProvider(LockClient client, Duration ttl) {
        this.client = client;
        this.options = LockOptions.exclusive().ttl(ttl).named("shedlock").independent();
    }

    @Override
    public Optional<SimpleLock> lock(LockConfiguration job) {
        LockOptions limited = options.holdAtMost(job.getLockAtMostFor()).holdAtLeast(job.getLockAtLeastFor());
        try {
            return client.tryAcquire("shedlock:" + job.getName(), limited).map(hold -> () -> unlock(hold));
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            return Optional.empty();
        }
    }

    /** The transaction of a job can enclose the advice of ShedLock. The lock then lasts until that has ended. */
    private static void unlock(Hold hold) {
        if (!TransactionLocks.isInTransaction()) {
            release(hold);
            return;
        }
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCompletion(int status) {
                release(hold);
            }
        });
    }

    /** ShedLock unlocks in a {@code finally} block, where an exception would hide that of the job. */
    private static void release(Hold hold) {
        try {
            hold.finish();
        } catch (LockException.Lost alreadyLogged) {
            LOG.debug("The job has outlasted its lock", alreadyLogged);
        }
    }
}
