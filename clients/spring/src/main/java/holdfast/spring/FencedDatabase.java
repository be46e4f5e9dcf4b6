package holdfast.spring;

import java.util.Objects;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.hibernate.FlushMode;
import org.hibernate.Session;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.ResourceTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The database of a transaction manager. Two are equal if they have the same data source. */
final class FencedDatabase {
    /** The name of the transactions that only store or delete tokens. */
    static final String OWN_NAME = "holdfast_fence";

    final FenceTable table;

    private final PlatformTransactionManager manager;
    private final DataSource dataSource;

    FencedDatabase(PlatformTransactionManager bean) {
        Object target = Objects.requireNonNullElse(AopProxyUtils.getSingletonTarget(bean), bean);
        if (!(target instanceof AbstractPlatformTransactionManager guarded) || dataSourceOf(guarded) == null) {
            throw new IllegalStateException(
                    "a fence needs a transaction manager of JDBC or JPA, not " + target.getClass().getName());
        }
        CommitGuard.install(guarded);
        this.manager = guarded;
        this.dataSource = dataSourceOf(guarded);
        this.table = new FenceTable(dataSource);
    }

    /** Null for a manager of something else, such as a message broker. */
    static DataSource dataSourceOf(PlatformTransactionManager manager) {
        if (Present.JPA && manager instanceof JpaTransactionManager jpa) {
            return jpa.getDataSource();
        }
        return manager instanceof ResourceTransactionManager resources
                && resources.getResourceFactory() instanceof DataSource source ? source : null;
    }

    boolean isManagedBy(PlatformTransactionManager other) {
        return dataSourceOf(other) == dataSource;
    }

    /** The holder of the connection that Spring has bound to this thread, or null. */
    Object boundConnection() {
        return TransactionSynchronizationManager.getResource(dataSource);
    }

    /** Whether this thread has begun a transaction in this database, and not only in another resource. */
    boolean hasTransaction() {
        TransactionTemplate probe = new TransactionTemplate(manager);
        probe.setPropagationBehavior(TransactionDefinition.PROPAGATION_MANDATORY);
        probe.setReadOnly(true);
        try {
            return probe.execute(status -> true);
        } catch (IllegalTransactionStateException none) {
            return false;
        }
    }

    <T> T inTransaction(Supplier<T> work) {
        return new TransactionTemplate(manager).execute(status -> work.get());
    }

    /**
     * Commits {@code statements} and nothing else. With "open in view" the manager uses the connection that the request
     * already has; to ask for a second one could exhaust the pool.
     */
    void separately(Runnable statements) {
        TransactionTemplate own = new TransactionTemplate(manager);
        own.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        own.setName(OWN_NAME);
        own.executeWithoutResult(status -> {
            if (Present.HIBERNATE) {
                SuspendedFlush.begin(manager);
            }
            statements.run();
        });
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof FencedDatabase database && database.dataSource == dataSource;
    }

    @Override
    public int hashCode() {
        return System.identityHashCode(dataSource);
    }

    /** Keeps the entities that a request has changed in its open session out of the current transaction. */
    private record SuspendedFlush(Session session, FlushMode before) implements TransactionSynchronization {
        static void begin(PlatformTransactionManager manager) {
            if (manager instanceof JpaTransactionManager jpa
                    && LoadedEntities.sessionOf(TransactionSynchronizationManager.getResource(jpa.getResourceFactory()))
                            instanceof Session session) {
                TransactionSynchronizationManager.registerSynchronization(
                        new SuspendedFlush(session, session.getHibernateFlushMode()));
                session.setHibernateFlushMode(FlushMode.MANUAL);
            }
        }

        @Override
        public void afterCompletion(int status) {
            session.setHibernateFlushMode(before);
        }
    }
}
