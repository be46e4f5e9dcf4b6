package holdfast.spring;

import java.util.Collection;
import java.util.Map;
import java.util.Objects;
import org.hibernate.Hibernate;
import org.hibernate.SessionEventListener;
import org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.event.internal.EvictVisitor;
import org.hibernate.event.spi.EventSource;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.CollectionType;
import org.hibernate.type.ComponentType;
import org.hibernate.type.Type;

/**
 * The values of an entity before its refresh. Hibernate replaces them, and would not save a change to a collection or
 * another mutable value that the caller still refers to.
 */
record KeptValues(SessionImplementor session, CallSite site, Object entity, EntityPersister persister, Object[] old) {
    /** Call it after the refresh. */
    void restore() {
        EntityEntry entry = session.getPersistenceContextInternal().getEntry(entity);
        if (entry == null) {
            return;
        }

        Object[] fresh = persister.getValues(entity);
        Object[] complete = new StoredValues(session, persister).withHiddenReferences(entry.getId(), old, fresh);
        for (int at = 0; at < old.length; at++) {
            Type type = persister.getPropertyTypes()[at];
            Object kept = keep(type, persister.getPropertyNames()[at], old[at], complete[at]);
            if (kept != fresh[at]) {
                persister.setValue(entity, at, kept);
                // Otherwise the entity would count as changed. A read-only one has no loaded state.
                if (entry.getLoadedState() != null) {
                    entry.getLoadedState()[at] = type.deepCopy(kept, persister.getFactory());
                }
            }
        }
    }

    /** Returns an object with the content of {@code fresh}, which is {@code before} wherever that is safe. */
    private Object keep(Type type, String path, Object before, Object fresh) {
        if (before == fresh || before == null || before == LazyPropertyInitializer.UNFETCHED_PROPERTY
                || fresh == LazyPropertyInitializer.UNFETCHED_PROPERTY) {
            return fresh;
        }
        if (before instanceof PersistentCollection<?> mine && fresh instanceof PersistentCollection<?> other) {
            reattach((CollectionType) type, mine, other);
            return before;
        }

        Object current = type instanceof ComponentType embedded && fresh != null
                ? keepParts(embedded, path, before, fresh) : fresh;
        if (!type.isMutable() && !type.isComponentType()) {
            return current;
        }
        if (!new StoredValues(session, persister).differInDatabase(type, path, before, current)) {
            return before;
        }

        // The application may share this object, even as a constant, so it must not get the new content.
        refuseChanges(type, before);
        return current;
    }

    private Object keepParts(ComponentType type, String path, Object before, Object fresh) {
        Object[] oldParts = type.getPropertyValues(before);
        Object[] parts = type.getPropertyValues(fresh);
        for (int at = 0; at < type.getSubtypes().length; at++) {
            parts[at] = keep(type.getSubtypes()[at], path + "." + type.getPropertyNames()[at], oldParts[at], parts[at]);
        }
        return type.replacePropertyValues(fresh, parts, session);
    }

    /** Gives the caller's collection the content of the fresh one, and its place in the session. */
    private void reattach(CollectionType type, PersistentCollection<?> mine, PersistentCollection<?> fresh) {
        PersistenceContext context = session.getPersistenceContextInternal();
        CollectionEntry entry = context.getCollectionEntry(fresh);
        CollectionPersister role = entry.getLoadedPersister();
        EvictVisitor evictor = new EvictVisitor((EventSource) session, entity);
        mine.setCurrentSession(session);

        if (mine.wasInitialized()) {
            Hibernate.initialize(fresh);
            boolean hasOtherOrder = (role.hasOrdering() || role.hasManyToManyOrdering())
                    && !Objects.deepEquals(mine.disassemble(role), fresh.disassemble(role));
            mine.setSnapshot(entry.getLoadedKey(), role.getRole(), fresh.getSnapshot(role));
            evictor.evictCollection(fresh, type);
            context.addInitializedDetachedCollection(role, mine);

            // A collection that is up to date stays untouched, because the caller may be iterating over it.
            if (hasOtherOrder || !mine.equalsSnapshot(role)) {
                Type element = type.getElementType(persister.getFactory());
                if (element.isMutable()) {
                    (mine instanceof Map<?, ?> map ? map.values() : (Collection<?>) mine)
                            .forEach(each -> refuseChanges(element, each));
                }
                refill(mine, fresh);
            }
        } else {
            evictor.evictCollection(fresh, type);
            context.addUninitializedCollection(role, mine, entry.getLoadedKey());
        }

        // This resets its dirty flag and its cached size.
        mine.postAction();
    }

    @SuppressWarnings("unchecked")
    private static void refill(Object mine, Object fresh) {
        if (mine instanceof Map<?, ?> map) {
            map.clear();
            ((Map<Object, Object>) map).putAll((Map<?, ?>) fresh);
        } else {
            ((Collection<?>) mine).clear();
            ((Collection<Object>) mine).addAll((Collection<?>) fresh);
        }
    }

    /** Fails each later flush of the session, and so its commit, if the replaced value was changed. */
    private void refuseChanges(Type type, Object replaced) {
        Object copy = type.deepCopy(replaced, persister.getFactory());
        session.addEventListeners(new SessionEventListener() {
            private static final long serialVersionUID = 1;

            @Override
            public void flushStart() {
                if (new StoredValues(session, persister).differ(type, copy, replaced)) {
                    site.refuse(Hazard.REPLACED_VALUE, persister.getEntityName());
                }
            }
        });
    }
}
