package holdfast.spring;

import jakarta.persistence.CacheRetrieveMode;
import jakarta.persistence.CacheStoreMode;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.hibernate.FlushMode;
import org.hibernate.Hibernate;
import org.hibernate.LockMode;
import org.hibernate.Session;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.event.spi.EventSource;
import org.hibernate.event.spi.RefreshContext;
import org.hibernate.persister.entity.EntityPersister;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Reads the entities again that a Hibernate session has loaded before a lock, and keeps the caller's changes. */
final class LoadedEntities {
    private static final Map<String, Object> BYPASS_CACHE = Map.of(
            "jakarta.persistence.cache.retrieveMode", CacheRetrieveMode.BYPASS,
            "jakarta.persistence.cache.storeMode", CacheStoreMode.BYPASS);

    private LoadedEntities() {}

    /** An entity of a session, and the values of its row under the lock. Those are null if the row was deleted. */
    private record Loaded(SessionImplementor session, Object entity, EntityEntry entry, Object[] row) {
        /** Whether the caller's change would overwrite that of another transaction. */
        boolean hasConflict() {
            return (row == null || differsFromLoaded(row))
                    && (entry.getStatus() == Status.DELETED || differsFromLoaded(values()));
        }

        Object[] values() {
            return entry.getPersister().getValues(entity);
        }

        /** A read-only entity has no loaded state. Collections are not part of the row. */
        boolean differsFromLoaded(Object[] values) {
            EntityPersister type = entry.getPersister();
            Object[] loaded = entry.getLoadedState();
            int[] changed = loaded == null ? null : type.findDirty(values, loaded, entity, session);
            return changed != null
                    && IntStream.of(changed).anyMatch(at -> !type.getPropertyTypes()[at].isCollectionType());
        }
    }

    /** Call it after the grant and inside the transaction of the work, whose sessions are then bound to the thread. */
    static void refresh(CallSite site) {
        for (Object resource : TransactionSynchronizationManager.getResourceMap().values().toArray()) {
            if (resource instanceof EntityManagerHolder holder
                    && holder.getEntityManager().getDelegate() instanceof SessionImplementor session
                    && session.isOpen()) {
                refresh(session, site);
            }
        }
    }

    private static void refresh(SessionImplementor session, CallSite site) {
        List<Loaded> entities = readRows(session);
        if (entities.isEmpty() || !saveChanges(session, entities, site)) {
            return;
        }

        // No change is pending now, so a refresh drops none. It must only not cascade to a row that is gone.
        List<Loaded> gone = entities.stream().filter(each -> each.row == null).toList();
        RefreshContext visited = RefreshContext.create();
        gone.forEach(each -> visited.add(each.entity));
        entities.removeIf(each -> each.row == null || !session.contains(each.entity));

        // A refresh can cascade to any entity of the session.
        List<KeptValues> values = new ArrayList<>();
        for (Map.Entry<Object, EntityEntry> each : session.getPersistenceContextInternal()
                .reentrantSafeEntityEntries()) {
            EntityPersister type = each.getValue().getPersister();
            values.add(new KeptValues(session, site, each.getKey(), type, type.getValues(each.getKey())));
        }
        entities.forEach(each -> ((EventSource) session).refresh(each.entry.getEntityName(), each.entity, visited));
        gone.forEach(each -> session.detach(each.entity));
        values.forEach(KeptValues::restore);
    }

    /** Omits the rows that the open transaction has written, because the database keeps others from changing them. */
    private static List<Loaded> readRows(SessionImplementor session) {
        List<Map.Entry<Object, EntityEntry>> stored =
                Stream.of(session.getPersistenceContextInternal().reentrantSafeEntityEntries())
                        .filter(each -> each.getValue().isExistsInDatabase())
                        .filter(each -> each.getValue().getLockMode() != LockMode.WRITE).toList();
        List<Loaded> entities = new ArrayList<>();
        if (stored.isEmpty()) {
            return entities;
        }

        // A second session on the same connection reads copies, and leaves the caller's entities as they are.
        try (Session reader = ((Session) session).sessionWithOptions().connection().openSession()) {
            reader.setHibernateFlushMode(FlushMode.MANUAL);
            for (Map.Entry<Object, EntityEntry> each : stored) {
                EntityPersister type = each.getValue().getPersister();
                Object copy = reader.find(type.getMappedClass(), each.getValue().getId(), BYPASS_CACHE);
                Object[] row = copy == null ? null : type.getValues(Hibernate.unproxy(copy));
                entities.add(new Loaded(session, each.getKey(), each.getValue(), row));
            }
            reader.clear();
        }
        return entities;
    }

    /** Returns whether the session has no pending changes afterwards. */
    private static boolean saveChanges(SessionImplementor session, List<Loaded> entities, CallSite site) {
        for (Loaded each : entities) {
            if (each.hasConflict()) {
                site.refuse(Hazard.STALE_CHANGE, each.entry.getEntityName());
                return false;
            }
        }

        // A read-only transaction has the mode MANUAL.
        if (session.isTransactionInProgress() && session.getHibernateFlushMode() != FlushMode.MANUAL) {
            session.flush();
        } else if (session.isDirty()) {
            site.refuse(Hazard.UNFLUSHED_CHANGES);
            return false;
        }
        return true;
    }
}
