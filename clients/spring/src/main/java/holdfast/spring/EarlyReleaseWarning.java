package holdfast.spring;

import holdfast.lock.Hold;
import holdfast.lock.LockEvent;
import holdfast.lock.LockListener;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Warns once if the application releases a hold of the client itself, before the commit of its transaction. */
final class EarlyReleaseWarning implements LockListener {
    private static final Log LOG = LogFactory.getLog(EarlyReleaseWarning.class);

    private final AtomicBoolean hasWarned = new AtomicBoolean();

    @Override
    public void onEvent(LockEvent event) {
        // Events arrive in another thread, which cannot see the transaction.
    }

    @Override
    public void beforeRelease(Hold hold) {
        if (TransactionLocks.isInTransaction() && !TransactionSynchronizationManager.isCurrentTransactionReadOnly()
                && !Grant.isReleasing(hold) && !hasWarned.getAndSet(true)) {
            String name = TransactionSynchronizationManager.getCurrentTransactionName();
            LOG.warn("The lock " + hold.keys() + " ends before the commit of " + Objects.toString(name, "a transaction")
                    + ", so its next holder can read old data. Use @DistributedLock or LockTemplate, which release"
                    + " after the commit. This is logged only once.");
        }
    }
}
