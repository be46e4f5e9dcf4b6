package holdfast.spring;

import java.util.Arrays;
import java.util.Collection;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;
import org.springframework.util.ObjectUtils;

/** Turns values into keys, and refuses those that would lock the wrong thing. */
final class Keys {
    private static final ClassValue<Boolean> HAS_TEXT = new ClassValue<>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
            return ClassUtils.getMethod(type, "toString").getDeclaringClass() != Object.class;
        }
    };

    private Keys() {}

    /** The distinct keys in {@code values}, which may contain collections and arrays. */
    static List<String> of(Collection<?> values) {
        Set<String> keys = new LinkedHashSet<>();
        add(values, keys);
        Assert.isTrue(!keys.isEmpty(), "the list of keys is empty");
        return List.copyOf(keys);
    }

    /** Refuses null, and an object whose text is its identity, which differs for each caller. */
    static void checkPart(Object value) {
        Assert.notNull(value, "the key or a part of it is null");
        Assert.isTrue(HAS_TEXT.get(value.getClass()),
                () -> value.getClass().getName() + " cannot be part of a key, because it has no toString()");
    }

    private static void add(Object value, Set<String> keys) {
        if (value instanceof Collection<?> several) {
            several.forEach(each -> add(each, keys));
        } else if (ObjectUtils.isArray(value)) {
            add(Arrays.asList(ObjectUtils.toObjectArray(value)), keys);
        } else {
            checkPart(value);
            String key = value.toString();
            Assert.hasText(key, "the key is empty");
            keys.add(key);
        }
    }
}
