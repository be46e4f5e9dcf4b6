package holdfast.spring;

import holdfast.lock.Hold;
import holdfast.lock.LockEvent;
import holdfast.lock.LockListener;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Refuses the commit of a transaction in which the application has released a hold of the client itself. */
final class EarlyReleases implements LockListener {
    private final CallSite site;

    EarlyReleases(CallProperties properties) {
        site = new CallSite("a direct call of LockClient", properties);
    }

    @Override
    public void onEvent(LockEvent event) {
        // Events arrive in another thread, which cannot see the transaction.
    }

    /** A listener cannot fail the release. A release in {@code afterCommit()} passes, because no commit follows it. */
    @Override
    public void beforeRelease(Hold hold) {
        if (TransactionLocks.isInTransaction() && !TransactionSynchronizationManager.isCurrentTransactionReadOnly()
                && !Grant.isReleasing(hold)) {
            TransactionLocks.join().refuseCommit(() -> site.refuse(Hazard.EARLY_RELEASE, hold.keys()));
        }
    }
}
