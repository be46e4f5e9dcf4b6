package holdfast.spring;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Stream;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.support.AbstractBeanDefinition;
import org.springframework.core.annotation.MergedAnnotations;

/** The methods that Spring calls on the bean itself, before its proxy exists or when it destroys the bean. */
final class Callbacks {
    private static final Set<String> ANNOTATIONS = Set.of("jakarta.annotation.PostConstruct",
            "jakarta.annotation.PreDestroy", "jakarta.annotation.Resource", "jakarta.inject.Inject",
            Autowired.class.getName());

    private Callbacks() {}

    static Optional<Method> findLocked(LockedClass locked, AbstractBeanDefinition definition) {
        List<String> names = names(locked.type(), definition);
        return locked.methods().stream()
                .filter(each -> each.getParameterCount() == 0 && names.contains(each.getName()) || isAnnotated(each))
                .findFirst();
    }

    private static List<String> names(Class<?> type, AbstractBeanDefinition definition) {
        List<String> names = new ArrayList<>();
        Stream.of(definition.getInitMethodNames(), definition.getDestroyMethodNames())
                .flatMap(Stream::ofNullable).flatMap(Stream::of).forEach(names::add);
        if (InitializingBean.class.isAssignableFrom(type)) {
            names.add("afterPropertiesSet");
        }

        if (DisposableBean.class.isAssignableFrom(type)) {
            names.add("destroy");
        } else if (names.contains(AbstractBeanDefinition.INFER_METHOD)) {
            names.addAll(List.of("close", "shutdown"));
        } else if (AutoCloseable.class.isAssignableFrom(type) && definition.getDestroyMethodName() == null) {
            names.add("close");
        }
        return names;
    }

    private static boolean isAnnotated(Method method) {
        return MergedAnnotations.from(method, MergedAnnotations.SearchStrategy.TYPE_HIERARCHY).stream()
                .anyMatch(each -> ANNOTATIONS.contains(each.getType().getName()));
    }
}
