package holdfast.spring;

import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import javax.sql.DataSource;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.PriorityOrdered;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Lets the locks of a thread refuse each commit of one transaction manager. Spring calls it after all synchronizations
 * and event listeners, so it also covers what these write, and rolls back if it throws.
 */
record CommitGuard(PlatformTransactionManager manager) implements TransactionExecutionListener {
    /** The connections whose transaction has passed the guard. Spring keeps them bound while it calls listeners. */
    private static final ThreadLocal<List<Object>> FINISHED = ThreadLocal.withInitial(ArrayList::new);

    /** Whether a call that joins the transaction of {@code connection} comes too late for its commit. */
    static boolean isFinished(Object connection) {
        return FINISHED.get().contains(connection);
    }

    /** Like {@link #isFinished}, for all connections of the thread that are not suspended. */
    static boolean isAnyFinished() {
        List<Object> finished = FINISHED.get();
        return !finished.isEmpty()
                && !Collections.disjoint(finished, TransactionSynchronizationManager.getResourceMap().values());
    }

    /** A second call has no effect. */
    static synchronized void install(AbstractPlatformTransactionManager manager) {
        Set<TransactionExecutionListener> listeners = new LinkedHashSet<>(manager.getTransactionExecutionListeners());
        if (listeners.add(new CommitGuard(manager))) {
            manager.setTransactionExecutionListeners(new ArrayList<>(listeners));
        }
    }

    @Override
    public void beforeCommit(TransactionExecution transaction) {
        if (!isGuarded(transaction)) {
            return;
        }
        markFinished(transaction, true);
        for (Section section = Section.innermost(); section != null; section = section.enclosing) {
            section.beforeCommit(manager, transaction.isReadOnly());
        }
        TransactionLocks locks = TransactionLocks.current();
        if (locks != null) {
            locks.beforeCommit(manager);
        }
    }

    @Override
    public void beforeRollback(TransactionExecution transaction) {
        markFinished(transaction, true);
    }

    @Override
    public void afterCommit(TransactionExecution transaction, Throwable failure) {
        markFinished(transaction, false);
    }

    @Override
    public void afterRollback(TransactionExecution transaction, Throwable failure) {
        markFinished(transaction, false);
    }

    private void markFinished(TransactionExecution transaction, boolean isFinished) {
        DataSource source = isGuarded(transaction) ? FencedDatabase.dataSourceOf(manager) : null;
        Object connection = source == null ? null : TransactionSynchronizationManager.getResource(source);
        if (connection != null) {
            FINISHED.get().remove(connection);
            if (isFinished) {
                FINISHED.get().add(connection);
            }
        }
    }

    private static boolean isGuarded(TransactionExecution transaction) {
        return transaction.isNewTransaction() && !FencedDatabase.OWN_NAME.equals(transaction.getTransactionName());
    }

    /** Boot would give a listener bean only to the transaction managers that it creates itself. */
    static final class Installer implements BeanPostProcessor, PriorityOrdered {
        @Override
        public Object postProcessAfterInitialization(Object bean, String name) {
            if (bean instanceof AbstractPlatformTransactionManager manager) {
                install(manager);
            }
            return bean;
        }

        @Override
        public int getOrder() {
            return LOWEST_PRECEDENCE;
        }
    }
}
