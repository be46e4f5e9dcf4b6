package holdfast.spring;

import java.lang.reflect.Method;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.util.ClassUtils;

/** Finds {@link DistributedLock} on the lifecycle methods of a bean, before Spring runs them without a lock. */
final class LifecycleCheck implements BeanPostProcessor {
    private static final Set<String> ANNOTATIONS = Set.of("PostConstruct", "PreDestroy");

    private final ConfigurableListableBeanFactory beans;
    private final CallProperties properties;
    private final Set<Class<?>> checked = ConcurrentHashMap.newKeySet();

    LifecycleCheck(ConfigurableListableBeanFactory beans, CallProperties properties) {
        this.beans = beans;
        this.properties = properties;
    }

    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        Class<?> type = ClassUtils.getUserClass(bean);
        if (checked.contains(type)) {
            return bean;
        }
        for (Method method : LockInterceptor.lockedMethods(type)) {
            if (method.getParameterCount() == 0 && isCallback(method, bean, name)) {
                new CallSite(type.getName() + "." + method.getName(), properties).refuse(Hazard.LIFECYCLE_CALLBACK);
            }
        }
        checked.add(type);
        return bean;
    }

    private boolean isCallback(Method method, Object bean, String beanName) {
        String name = method.getName();
        BeanDefinition declared = beans.containsBeanDefinition(beanName) ? beans.getBeanDefinition(beanName) : null;
        return Stream.of(method.getAnnotations())
                        .anyMatch(each -> ANNOTATIONS.contains(each.annotationType().getSimpleName()))
                || bean instanceof InitializingBean && name.equals("afterPropertiesSet")
                || bean instanceof DisposableBean && name.equals("destroy")
                || declared != null
                        && (name.equals(declared.getInitMethodName()) || name.equals(declared.getDestroyMethodName()));
    }
}
