package holdfast.spring;

import java.lang.reflect.Method;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.BridgeMethodResolver;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ConcurrentReferenceHashMap;
import org.springframework.util.ReflectionUtils;

/**
 * The class of a bean.
 *
 * @param methods those with {@link DistributedLock}
 * @param overlooked those that an interface locks, but that come from a superclass without it, so Spring finds no lock
 */
record LockedClass(Class<?> type, List<Method> methods, List<Method> overlooked) {
    private static final Map<Class<?>, LockedClass> KNOWN = new ConcurrentReferenceHashMap<>();

    /** For a subclass that Spring has generated, it describes the class that the application has written. */
    static LockedClass of(Class<?> type) {
        return KNOWN.computeIfAbsent(ClassUtils.getUserClass(type), LockedClass::inspect);
    }

    boolean hasLocks() {
        return !methods.isEmpty();
    }

    private static LockedClass inspect(Class<?> type) {
        try {
            return new LockedClass(type, findMethods(type), findOverlooked(type));
        } catch (IllegalStateException | NoClassDefFoundError incomplete) {
            // It mentions a missing library. Spring fails on such a bean itself, unless it is unused or infrastructure.
            return new LockedClass(type, List.of(), List.of());
        }
    }

    private static List<Method> findMethods(Class<?> type) {
        ReflectionUtils.MethodFilter filter = LockedClass::isLocked;
        return MethodIntrospector.selectMethods(type, filter).stream().map(BridgeMethodResolver::findBridgedMethod)
                .distinct().toList();
    }

    private static List<Method> findOverlooked(Class<?> type) {
        return ClassUtils.getAllInterfacesForClassAsSet(type).stream().flatMap(each -> Stream.of(each.getMethods()))
                .filter(each -> isLocked(each) && !isLocked(AopUtils.getMostSpecificMethod(each, type))).toList();
    }

    private static boolean isLocked(Method method) {
        return AnnotatedElementUtils.hasAnnotation(method, DistributedLock.class);
    }
}
