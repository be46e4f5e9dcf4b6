package holdfast.spring;

import holdfast.spring.RowReader.State;
import java.util.ArrayList;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;
import org.hibernate.FlushMode;
import org.hibernate.LockMode;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.event.spi.EventSource;
import org.hibernate.event.spi.RefreshContext;
import org.hibernate.persister.entity.EntityPersister;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Reads the entities again that a Hibernate session has loaded before a lock, and keeps the caller's changes. */
record LoadedEntities(SessionImplementor session, CallSite site) {
    /**
     * Call it after the grant and inside the transaction of the work, whose sessions are then bound to the thread.
     * Returns the checks to run after the work.
     */
    static List<Runnable> refresh(CallSite site) {
        List<Runnable> checks = new ArrayList<>();
        for (Object resource : TransactionSynchronizationManager.getResourceMap().values().toArray()) {
            if (sessionOf(resource) instanceof SessionImplementor session && session.isOpen()) {
                checks.addAll(new LoadedEntities(session, site).refresh());
            }
        }
        return checks;
    }

    /** The provider's session in a resource of the thread, or null. */
    static Object sessionOf(Object resource) {
        try {
            return resource instanceof EntityManagerHolder holder ? holder.getEntityManager().getDelegate() : null;
        } catch (IllegalStateException withoutEntities) {
            // Spring has no other way to tell that a holder has only a StatelessSession, which keeps no entities.
            return null;
        }
    }

    private List<Runnable> refresh() {
        List<LoadedEntity> entities = read(entries()
                .filter(each -> each.getValue().isExistsInDatabase() && !isWritten(each.getValue())).toList());
        if (entities.isEmpty()) {
            return List.of();
        }

        entities.forEach(each -> each.checkConflicts(site));
        boolean isSaved = saveChanges(entities);
        entities.removeIf(each -> !session.contains(each.entity));

        List<KeptValues> values = keepValues(entities);
        if (isSaved) {
            reload(entities.stream().filter(LoadedEntity::isFound).toList());
        }
        List<Runnable> checks = detachDeleted(entities);
        values.forEach(KeptValues::restore);
        return checks;
    }

    private List<LoadedEntity> read(List<Map.Entry<Object, EntityEntry>> entries) {
        List<LoadedEntity> entities = new ArrayList<>();
        if (entries.isEmpty()) {
            return entities;
        }

        try (RowReader rows = new RowReader(session)) {
            for (Map.Entry<Object, EntityEntry> each : entries) {
                EntityEntry entry = each.getValue();
                LoadedEntity entity = new LoadedEntity(session, each.getKey(), entry, rows.read(entry));
                if (!entity.isFound() && !entity.isGone()) {
                    site.warn(Hazard.UNREADABLE_ENTITY, entry.getEntityName());
                }
                entities.add(entity);
            }
        }
        return entities;
    }

    /** Returns whether the session has no pending changes afterwards. */
    private boolean saveChanges(List<LoadedEntity> entities) {
        // A read-only transaction has the mode MANUAL.
        boolean canFlush = session.isTransactionInProgress() && session.getHibernateFlushMode() != FlushMode.MANUAL;

        entities.forEach(LoadedEntity::hideFalseChanges);
        try {
            if (canFlush) {
                // An update writes all columns, also those that only another transaction has changed.
                entities.stream().filter(LoadedEntity::isChanged).forEach(LoadedEntity::merge);
                session.flush();
            } else if (session.isDirty()) {
                // A refresh could drop the changes, because it also reloads the entities that its query joins.
                site.refuse(Hazard.UNFLUSHED_CHANGES);
                entities.forEach(LoadedEntity::merge);
                return false;
            }
            return true;
        } finally {
            entities.forEach(LoadedEntity::showFalseChanges);
        }
    }

    /** A refresh can reach any entity of the session. */
    private List<KeptValues> keepValues(List<LoadedEntity> entities) {
        Map<Object, Object[]> ofCaller = new IdentityHashMap<>();
        entities.forEach(each -> ofCaller.put(each.entity, each.valuesOfCaller()));
        return entries().map(each -> {
            EntityPersister type = each.getValue().getPersister();
            Object[] values = ofCaller.computeIfAbsent(each.getKey(), type::getValues);
            return new KeptValues(session, site, each.getKey(), type, values);
        }).toList();
    }

    /** A refresh that finds no row fails and detaches its entity, so it must cascade to no entity except these. */
    private void reload(List<LoadedEntity> found) {
        Set<Object> wanted = Collections.newSetFromMap(new IdentityHashMap<>());
        found.forEach(each -> wanted.add(each.entity));

        // The caller's own change may have hidden its row.
        List<LoadedEntity> flushed = found.stream().filter(each -> isWritten(each.entry)).toList();
        if (!flushed.isEmpty()) {
            try (RowReader rows = new RowReader(session)) {
                flushed.stream().filter(each -> rows.read(each.entry).state() != State.FOUND)
                        .forEach(each -> wanted.remove(each.entity));
            }
        }

        RefreshContext visited = RefreshContext.create();
        entries().map(Map.Entry::getKey).filter(each -> !wanted.contains(each)).forEach(visited::add);
        found.forEach(each -> ((EventSource) session).refresh(each.entry.getEntityName(), each.entity, visited));
    }

    /** The work must not find these entities again. To detach one can cascade to others. */
    private List<Runnable> detachDeleted(List<LoadedEntity> entities) {
        entities.stream().filter(LoadedEntity::isGone).forEach(each -> session.detach(each.entity));
        return entities.stream().filter(each -> !session.contains(each.entity))
                .map(each -> each.refuseLaterChanges(site)).toList();
    }

    private Stream<Map.Entry<Object, EntityEntry>> entries() {
        return Stream.of(session.getPersistenceContextInternal().reentrantSafeEntityEntries());
    }

    /** Whether the open transaction has written the row, so that the database keeps others from changing it. */
    private static boolean isWritten(EntityEntry entry) {
        return entry.getLockMode() == LockMode.WRITE;
    }
}
