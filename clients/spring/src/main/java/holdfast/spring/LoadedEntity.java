package holdfast.spring;

import holdfast.spring.RowReader.Row;
import holdfast.spring.RowReader.State;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.IntPredicate;
import java.util.stream.IntStream;
import org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.EntityKey;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.metamodel.mapping.SelectableConsumer;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.ComponentType;
import org.hibernate.type.OneToOneType;
import org.hibernate.type.Type;

/**
 * An entity from before a lock. It has three states: the one that its session has loaded, the caller's, and that of its
 * row under the lock. An embedded value counts as one attribute.
 */
final class LoadedEntity {
    final Object entity;
    final EntityEntry entry;

    private final SessionImplementor session;
    private final EntityPersister persister;
    private final Type[] types;
    private final StoredValues compare;
    /** The array with which Hibernate compares the entity at the next flush. */
    private final Object[] loaded;
    private final Object[] values;
    private final Row row;

    private final BitSet changedByCaller;
    private final BitSet changedByOthers;
    /** The entries of {@link #loaded} that {@link #hideFalseChanges} has replaced. */
    private final Map<Integer, Object> hidden = new HashMap<>();
    private final BitSet merged = new BitSet();

    LoadedEntity(SessionImplementor session, Object entity, EntityEntry entry, Row row) {
        this.session = session;
        this.entity = entity;
        this.entry = entry;
        this.row = row;
        persister = entry.getPersister();
        types = persister.getPropertyTypes();
        compare = new StoredValues(session, persister);
        values = persister.getValues(entity);
        // A read-only entity has no loaded state, and Hibernate saves no change to it.
        loaded = entry.getLoadedState() == null || !persister.isMutable() ? values.clone() : entry.getLoadedState();

        changedByCaller = attributes(at -> compare.differ(types[at], loaded[at], values[at]));
        changedByOthers = attributes(at -> row.values() != null && isUpdatable(at)
                && compare.differInDatabase(types[at], nameOf(at), loaded[at], row.values()[at]));
    }

    boolean isFound() {
        return row.state() == State.FOUND;
    }

    /**
     * A change that hides a row is how many applications delete it. A hidden row only stays if it was certainly hidden
     * before the lock too, as when a native query has loaded it.
     */
    boolean isGone() {
        return row.state() == State.DELETED || row.state() == State.HIDDEN
                && (!changedByOthers.isEmpty() || !Restrictions.dependOnlyOn(persister, comparedColumns()));
    }

    /** Refuses a change of the caller that would overwrite the change of another transaction. */
    void checkConflicts(CallSite site) {
        BitSet writes = writes();
        if (isGone() && !writes.isEmpty()) {
            site.refuse(Hazard.DELETED_ROW, entry.getEntityName());
            return;
        }

        writes.stream().filter(changedByOthers::get).filter(at -> !StoredValues.isLargeObject(loaded[at])).findFirst()
                .ifPresent(at -> site.refuse(Hazard.STALE_CHANGE, entry.getEntityName(), nameOf(at)));
    }

    /**
     * Keeps Hibernate from writing an outdated row only because one of its values lacks {@code equals}. Until
     * {@link #showFalseChanges}, Hibernate compares such a value with itself.
     */
    void hideFalseChanges() {
        for (int at = 0; at < types.length; at++) {
            if (!changedByCaller.get(at) && !types[at].isAssociationType() && loaded[at] != values[at]) {
                hidden.put(at, loaded[at]);
                loaded[at] = values[at];
            }
        }
    }

    void showFalseChanges() {
        hidden.forEach((at, value) -> loaded[at] = value);
    }

    boolean isChanged() {
        return !writes().isEmpty();
    }

    /** Gives the entity the values that only other transactions have changed. Only a refresh renews its version. */
    void merge() {
        if (!isFound()) {
            return;
        }

        merged.or(changedByOthers);
        merged.andNot(writes());
        merged.andNot(version());
        merged.stream().forEach(at -> {
            Object value = copyIntoSession(types[at], row.values()[at], values[at]);
            persister.setValue(entity, at, value);
            loaded[at] = types[at].deepCopy(value, persister.getFactory());
            hidden.remove(at);
        });
    }

    /** The values to which the caller may still refer. */
    Object[] valuesOfCaller() {
        Object[] known = persister.getValues(entity);
        merged.stream().forEach(at -> known[at] = values[at]);
        return known;
    }

    /** Returns a check that refuses any change from now on. It is for an entity that its session no longer saves. */
    Runnable refuseLaterChanges(CallSite site) {
        EntityKey key = session.generateEntityKey(entry.getId(), persister);
        Object[] current = persister.getValues(entity);
        Object[] before = IntStream.range(0, types.length)
                .mapToObj(at -> current[at] == LazyPropertyInitializer.UNFETCHED_PROPERTY
                        ? current[at] : types[at].deepCopy(current[at], persister.getFactory())).toArray();
        return () -> {
            Object[] after = persister.getValues(entity);
            boolean isSavedAgain = session.getPersistenceContextInternal().containsEntity(key);
            if (!isSavedAgain && !attributes(at -> compare.differ(types[at], before[at], after[at])).isEmpty()) {
                site.refuse(Hazard.DELETED_ROW, entry.getEntityName());
            }
        };
    }

    /** The attributes that the caller's flush changes. A deletion changes all, and each update changes the version. */
    private BitSet writes() {
        boolean isDeleted = entry.getStatus() == Status.DELETED;
        BitSet writes = attributes(at -> isUpdatable(at) && (isDeleted || changedByCaller.get(at)));
        if (!writes.isEmpty()) {
            writes.or(version());
        }
        return writes;
    }

    private BitSet version() {
        return attributes(at -> persister.isVersioned()
                && nameOf(at).equals(persister.getVersionMapping().getPartName()));
    }

    /** The columns in which {@link #changedByOthers} shows each change. */
    private List<String> comparedColumns() {
        List<String> columns = new ArrayList<>();
        SelectableConsumer collect = (_, column) -> columns.add(column.getSelectionExpression());
        persister.getIdentifierMapping().forEachSelectable(collect);
        attributes(at -> isUpdatable(at) && !types[at].isCollectionType()).stream()
                .forEach(at -> persister.getAttributeMapping(at).forEachUpdatable(collect));
        return columns;
    }

    /** Whether an update of the row writes this attribute. */
    private boolean isUpdatable(int at) {
        return persister.getPropertyUpdateability()[at] && !(types[at] instanceof OneToOneType);
    }

    /** {@code stored} belongs to the session that has read the row. The caller's collections stay. */
    private Object copyIntoSession(Type type, Object stored, Object mine) {
        if (type.isCollectionType()) {
            return mine;
        }
        if (stored != null && type instanceof ComponentType embedded) {
            Object[] parts = embedded.getPropertyValues(stored);
            for (int at = 0; at < embedded.getSubtypes().length; at++) {
                Object myPart = StoredValues.partOf(embedded, mine, at);
                parts[at] = copyIntoSession(embedded.getSubtypes()[at], parts[at], myPart);
            }
            return embedded.replacePropertyValues(stored, parts, session);
        }
        return type.isAssociationType() ? type.replace(stored, null, session, entity, new IdentityHashMap<>()) : stored;
    }

    private BitSet attributes(IntPredicate test) {
        return IntStream.range(0, types.length).filter(test).collect(BitSet::new, BitSet::set, BitSet::or);
    }

    private String nameOf(int at) {
        return persister.getPropertyNames()[at];
    }
}
