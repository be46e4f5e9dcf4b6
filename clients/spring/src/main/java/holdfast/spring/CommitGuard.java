package holdfast.spring;

import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.Set;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.PriorityOrdered;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;

/**
 * Lets the locks of a thread refuse each commit of one transaction manager. Spring calls it after all synchronizations
 * and event listeners, so it also covers what these write, and rolls back if it throws.
 */
record CommitGuard(PlatformTransactionManager manager) implements TransactionExecutionListener {
    /** A second call has no effect. */
    static synchronized void install(AbstractPlatformTransactionManager manager) {
        Set<TransactionExecutionListener> listeners = new LinkedHashSet<>(manager.getTransactionExecutionListeners());
        if (listeners.add(new CommitGuard(manager))) {
            manager.setTransactionExecutionListeners(new ArrayList<>(listeners));
        }
    }

    @Override
    public void beforeCommit(TransactionExecution transaction) {
        if (!transaction.isNewTransaction() || FencedDatabase.OWN_NAME.equals(transaction.getTransactionName())) {
            return;
        }
        for (Section section = Section.innermost(); section != null; section = section.enclosing) {
            section.beforeCommit(manager, transaction.isReadOnly());
        }
        TransactionLocks locks = TransactionLocks.current();
        if (locks != null) {
            locks.beforeCommit(manager);
        }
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
