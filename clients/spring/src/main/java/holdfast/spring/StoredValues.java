package holdfast.spring;

import java.math.BigDecimal;
import java.math.RoundingMode;
import java.sql.Blob;
import java.sql.Clob;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.ResultSetMetaData;
import java.sql.Timestamp;
import java.sql.Types;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoField;
import java.time.temporal.Temporal;
import java.util.Calendar;
import java.util.Date;
import java.util.Objects;
import java.util.function.IntPredicate;
import org.hibernate.Session;
import org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.metamodel.mapping.JdbcMapping;
import org.hibernate.metamodel.mapping.SelectableMapping;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.ComponentType;
import org.hibernate.type.ManyToOneType;
import org.hibernate.type.Type;
import org.hibernate.type.descriptor.java.JavaType;
import org.hibernate.type.descriptor.java.spi.FormatMapperBasedJavaType;

/**
 * Compares the values of an entity's attributes by what their columns would hold. Hibernate's dirty check reports more:
 * each object without {@code equals}, and each value that the database has rounded. Collections are not compared,
 * because they are not part of the row.
 */
record StoredValues(SessionImplementor session, EntityPersister persister) {
    private static final int NANOS_PER_SECOND = 1_000_000_000;

    /** Whether the application has changed {@code before} to {@code now}. */
    boolean differ(Type type, Object before, Object now) {
        if (before == now || type.isCollectionType() || now == LazyPropertyInitializer.UNFETCHED_PROPERTY) {
            return false;
        }
        if (before == LazyPropertyInitializer.UNFETCHED_PROPERTY) {
            return true;
        }

        if (type instanceof ComponentType embedded) {
            return anyPart(embedded, before, now, (part, name, one, other) -> differ(part, one, other));
        }
        if (type.isEntityType()) {
            return before == null || now == null || !Objects.deepEquals(idOf(type, before), idOf(type, now));
        }
        return type.isDirty(before, now, session)
                && !(type instanceof JdbcMapping column && haveSameColumnValue(column, before, now));
    }

    /**
     * Whether another transaction has changed the attribute at {@code path}, which the session has read or written as
     * {@code known}, and which the database now returns as {@code stored}.
     */
    boolean differInDatabase(Type type, String path, Object known, Object stored) {
        if (known == LazyPropertyInitializer.UNFETCHED_PROPERTY || !differ(type, known, stored)) {
            return false;
        }
        if (type instanceof ComponentType embedded) {
            return anyPart(embedded, known, stored,
                    (part, name, one, other) -> differInDatabase(part, path + "." + name, one, other));
        }
        return !(type instanceof JdbcMapping column
                && isStoredAs(path, column.convertToRelationalValue(known), column.convertToRelationalValue(stored)));
    }

    /**
     * Hibernate loads a reference to a row that a restriction hides as null, and an update would write that back.
     * Returns {@code loaded} with those references that the entity had in {@code before} and its row still has.
     */
    Object[] withHiddenReferences(Object id, Object[] before, Object[] loaded) {
        Object[] values = loaded.clone();
        for (int at = 0; before != null && at < values.length; at++) {
            if (values[at] == null && before[at] != null
                    && persister.getPropertyTypes()[at] instanceof ManyToOneType type
                    && type.isReferenceToPrimaryKey()) {
                Object[] snapshot = persister.getDatabaseSnapshot(id, session);
                if (snapshot != null && snapshot[at] != null) {
                    values[at] = session.internalLoad(type.getAssociatedEntityName(), snapshot[at], false, false);
                }
            }
        }
        return values;
    }

    /** Such a value is only a handle, and two handles never show whether they have the same content. */
    static boolean isLargeObject(Object value) {
        return value instanceof Blob || value instanceof Clob;
    }

    private interface PartTest {
        boolean test(Type type, String name, Object one, Object other);
    }

    /** An embedded value that is null has the same columns as one whose parts are all null. */
    private static boolean anyPart(ComponentType type, Object one, Object other, PartTest test) {
        for (int at = 0; at < type.getSubtypes().length; at++) {
            if (test.test(type.getSubtypes()[at], type.getPropertyNames()[at], partOf(type, one, at),
                    partOf(type, other, at))) {
                return true;
            }
        }
        return false;
    }

    static Object partOf(ComponentType type, Object value, int at) {
        return value == null ? null : type.getPropertyValue(value, at);
    }

    /** A snapshot of the database has the id in place of the entity. */
    private Object idOf(Type type, Object reference) {
        return type.getReturnedClass().isInstance(reference)
                ? session.getEntityManagerFactory().getPersistenceUnitUtil().getIdentifier(reference) : reference;
    }

    @SuppressWarnings("unchecked")
    private static boolean haveSameColumnValue(JdbcMapping column, Object one, Object other) {
        Object first = column.convertToRelationalValue(one);
        Object second = column.convertToRelationalValue(other);
        if (first == null || second == null) {
            return first == second;
        }

        // The text of these types is their JSON or XML.
        JavaType<Object> type = (JavaType<Object>) column.getJdbcJavaType();
        return type instanceof FormatMapperBasedJavaType
                ? type.toString(first).equals(type.toString(second)) : type.areEqual(first, second);
    }

    /** Whether the database may have made {@code stored} out of {@code written}. */
    private boolean isStoredAs(String path, Object written, Object stored) {
        if (timeOf(written) != null && timeOf(stored) != null) {
            return isRoundedTo(timeOf(written), timeOf(stored));
        }
        if (written instanceof String text && stored instanceof String padded) {
            return text.stripTrailing().equals(padded.stripTrailing()) && columnAt(path).type == Types.CHAR;
        }
        return isFraction(written) && isFraction(stored) && isRoundedTo(path, (Number) written, (Number) stored);
    }

    /** Only the column tells whether 10.5 was rounded to 11 or changed to 11. Most changes are too large to ask. */
    private boolean isRoundedTo(String path, Number written, Number stored) {
        BigDecimal exact = new BigDecimal(written.toString());
        BigDecimal found = new BigDecimal(stored.toString()).stripTrailingZeros();
        IntPredicate isRoundedAt = scale -> exact.setScale(scale, RoundingMode.HALF_UP).compareTo(found) == 0;
        boolean isSameFloat = written.floatValue() == stored.floatValue();
        if (!isSameFloat && !isRoundedAt.test(Math.max(0, found.scale()))) {
            return false;
        }

        // A decimal column without a precision keeps all digits.
        Column column = columnAt(path);
        boolean hasScale = (column.type == Types.DECIMAL || column.type == Types.NUMERIC) && column.precision > 0;
        return hasScale ? isRoundedAt.test(column.scale) : column.type == Types.REAL && isSameFloat;
    }

    private static Temporal timeOf(Object value) {
        return switch (value) {
            case Timestamp exact -> exact.toInstant();
            case Date date -> Instant.ofEpochMilli(date.getTime());
            case Calendar calendar -> calendar.toInstant();
            case Temporal time when time.isSupported(ChronoField.NANO_OF_SECOND) -> time;
            case null, default -> null;
        };
    }

    /** Drivers do not agree on how to report the precision of a time, so the zeros at its end stand for that. */
    private static boolean isRoundedTo(Temporal written, Temporal stored) {
        int unitNanos = NANOS_PER_SECOND;
        while (stored.get(ChronoField.NANO_OF_SECOND) % unitNanos != 0) {
            unitNanos /= 10;
        }
        return Duration.between(written, stored).abs().compareTo(Duration.ofNanos(unitNanos)) < 0;
    }

    private static boolean isFraction(Object value) {
        boolean isBinary = value instanceof Double || value instanceof Float;
        return value instanceof BigDecimal || isBinary && Double.isFinite(((Number) value).doubleValue());
    }

    /** Asks the database, because a schema from a migration need not agree with the annotations. */
    private Column columnAt(String path) {
        if (!(persister.findByPath(path) instanceof SelectableMapping column) || column.isFormula()) {
            return new Column(Types.OTHER, 0, 0);
        }

        String query = "SELECT " + column.getSelectionExpression() + " FROM " + column.getContainingTableExpression()
                + " t WHERE 1 = 0";
        return ((Session) session).doReturningWork(connection -> {
            try (PreparedStatement statement = connection.prepareStatement(query);
                    ResultSet empty = statement.executeQuery()) {
                ResultSetMetaData found = empty.getMetaData();
                return new Column(found.getColumnType(1), found.getPrecision(1), found.getScale(1));
            }
        });
    }

    private record Column(int type, int precision, int scale) {}
}
