package holdfast.spring;

import jakarta.persistence.EntityNotFoundException;
import java.sql.Connection;
import java.sql.Savepoint;
import org.hibernate.CacheMode;
import org.hibernate.FlushMode;
import org.hibernate.Hibernate;
import org.hibernate.LockMode;
import org.hibernate.Session;
import org.hibernate.UnresolvableObjectException;
import org.hibernate.dialect.PostgreSQLDialect;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.exception.SQLGrammarException;
import org.hibernate.persister.entity.EntityPersister;

/**
 * Reads the rows of a session's entities. It uses a second session on the same connection, so that the entities stay as
 * they are. An entity that cannot be read does not affect the caller's transaction.
 */
final class RowReader implements AutoCloseable {
    private final Session owner;
    private final Session reader;
    /** Null unless a failed statement would abort the transaction. */
    private final Savepoint savepoint;

    enum State {
        /** Hibernate can load the entity by its id. */
        FOUND,
        /** The row exists, but a restriction such as {@code @SQLRestriction} hides it. */
        HIDDEN,
        DELETED,
        /** The entity has no table, as when it maps the result of a native query, or a reference is broken. */
        UNREADABLE
    }

    /** {@code values} is null unless the row is found or hidden. A hidden row has ids in place of entities. */
    record Row(State state, Object[] values) {}

    RowReader(SessionImplementor session) {
        owner = session;
        boolean errorsAbort = session.getJdbcServices().getDialect() instanceof PostgreSQLDialect;
        savepoint = errorsAbort
                ? owner.doReturningWork(connection -> connection.getAutoCommit() ? null : connection.setSavepoint())
                : null;

        // A session that also shares the transaction would mark it for a rollback when a statement fails.
        Connection shared = session.getJdbcCoordinator().getLogicalConnection().getPhysicalConnection();
        reader = owner.sessionWithOptions().connection(shared).openSession();
        reader.setHibernateFlushMode(FlushMode.MANUAL);
        reader.setCacheMode(CacheMode.IGNORE);
    }

    /** Throws for any error that says nothing about the entity, such as a timeout. */
    Row read(EntityEntry entry) {
        try {
            return load(entry.getPersister(), entry.getId(), entry.getLoadedState());
        } catch (SQLGrammarException | EntityNotFoundException | UnresolvableObjectException unreadable) {
            // Since the savepoint, the transaction has only read.
            if (savepoint != null) {
                owner.doWork(connection -> connection.rollback(savepoint));
            }
            reader.clear();
            return new Row(State.UNREADABLE, null);
        }
    }

    /** Unlike {@code find}, the persister uses no cache, and reports a broken reference as an error. */
    private Row load(EntityPersister type, Object id, Object[] known) {
        Object copy = type.load(id, null, LockMode.NONE, (SessionImplementor) reader);
        if (copy != null) {
            Object[] values = type.getValues(Hibernate.unproxy(copy));
            StoredValues stored = new StoredValues((SessionImplementor) owner, type);
            return new Row(State.FOUND, stored.withHiddenReferences(id, known, values));
        }

        // A snapshot ignores restrictions, and also the mark of @SoftDelete.
        Object[] snapshot =
                type.getSoftDeleteMapping() == null ? type.getDatabaseSnapshot(id, (SessionImplementor) reader) : null;
        return new Row(snapshot == null ? State.DELETED : State.HIDDEN, snapshot);
    }

    @Override
    public void close() {
        reader.clear();
        reader.close();
        if (savepoint != null) {
            owner.doWork(connection -> connection.releaseSavepoint(savepoint));
        }
    }
}
