package holdfast.spring;

import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import org.springframework.aop.Advisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.scope.ScopedObject;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;

/** Names each way in which a bean can still run a {@link DistributedLock} method without its lock. */
final class BeanCheck implements BeanPostProcessor {
    private static final Set<String> CALLBACKS = Set.of("PostConstruct", "PreDestroy");

    private final ConfigurableListableBeanFactory beans;
    private final CallProperties properties;
    private final GuardedBeans guarded;
    private final Set<Class<?>> checked = ConcurrentHashMap.newKeySet();

    BeanCheck(ConfigurableListableBeanFactory beans, CallProperties properties) {
        this.beans = beans;
        this.properties = properties;
        guarded = GuardedBeans.of(beans);
    }

    /** This comes before the lifecycle methods. */
    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        return postProcessAfterInitialization(bean, name);
    }

    /** This also gets the products of a {@code FactoryBean}, and comes after the proxy is made. */
    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        for (Object layer : layers(bean)) {
            if (layer instanceof Advised proxy && bodyAdvisor(proxy) != null) {
                makeBodyInnermost(proxy);
            } else if (!(layer instanceof ScopedObject || AopUtils.isCglibProxy(layer))) {
                check(layer, name);
            }
        }
        return bean;
    }

    /** Call it at the end of the start, for a singleton with locked methods. It may predate all post-processors. */
    void checkStarted(Object bean, String name, Class<?> type) {
        List<Object> layers = layers(bean);
        if (bean instanceof ScopedObject || layers.stream().anyMatch(each -> GuardedClass.isInstance(each)
                || each instanceof Advised proxy && bodyAdvisor(proxy) != null)) {
            postProcessAfterInitialization(bean, name);
        } else if (guarded.hasCreated(name)) {
            site(type.getName()).refuse(Hazard.EARLY_BEAN);
        } else {
            site(type.getName()).warn(Hazard.READY_MADE_BEAN);
        }
    }

    private void check(Object bean, String name) {
        if (checked.contains(bean.getClass())) {
            return;
        }
        LockedClass locked = LockedClass.of(bean.getClass());
        String type = locked.type().getName();
        locked.overlooked().forEach(each -> site(type + "." + each.getName()).refuse(Hazard.OVERLOOKED_ANNOTATION));

        if (GuardedClass.isInstance(bean)) {
            locked.callsOfSuper().forEach(call -> site(type).warn(Hazard.CALL_OF_SUPER, call));
        } else if (locked.hasLocks() && hasCode(locked.type())) {
            locked.methods().stream().filter(each -> isCallback(each, bean, name))
                    .forEach(each -> site(type + "." + each.getName()).refuse(Hazard.LIFECYCLE_CALLBACK));
            site(type).warn(Hazard.UNGUARDED_BEAN, guarded.obstacle(locked.type()));
        }
        checked.add(bean.getClass());
    }

    /** In a repository, a mapper or a lambda, only a default method can make a call on {@code this}. */
    private static boolean hasCode(Class<?> type) {
        return !Proxy.isProxyClass(type) && !type.isHidden() || Stream.of(type.getInterfaces())
                .filter(each -> LockedClass.of(each).hasLocks())
                .flatMap(each -> Stream.of(each.getDeclaredMethods())).anyMatch(Method::isDefault);
    }

    private boolean isCallback(Method method, Object bean, String beanName) {
        String name = method.getName();
        BeanDefinition declared = beans.containsBeanDefinition(beanName) ? beans.getBeanDefinition(beanName) : null;
        return method.getParameterCount() == 0 && (Stream.of(method.getAnnotations())
                        .anyMatch(each -> CALLBACKS.contains(each.annotationType().getSimpleName()))
                || bean instanceof InitializingBean && name.equals("afterPropertiesSet")
                || bean instanceof DisposableBean && name.equals("destroy")
                || declared != null
                        && (name.equals(declared.getInitMethodName()) || name.equals(declared.getDestroyMethodName())));
    }

    /**
     * An aspect without an order can come after the body's advice. If it continued in another thread, the guard would
     * not recognize the call there, and would wait for the lock that the call itself holds.
     */
    private static void makeBodyInnermost(Advised proxy) {
        Advisor body = bodyAdvisor(proxy);
        if (body != null && !proxy.isFrozen() && proxy.indexOf(body) < proxy.getAdvisorCount() - 1) {
            proxy.removeAdvisor(body);
            proxy.addAdvisor(body);
        }
    }

    /** Null unless the proxy takes locks. */
    private static Advisor bodyAdvisor(Advised proxy) {
        return Stream.of(proxy.getAdvisors())
                .filter(each -> each instanceof DefaultPointcutAdvisor && each.getAdvice() instanceof BodyInterceptor)
                .findFirst().orElse(null);
    }

    /** The bean, and the target of each proxy. */
    private static List<Object> layers(Object bean) {
        return Stream.iterate(bean, Objects::nonNull, AopProxyUtils::getSingletonTarget).toList();
    }

    private CallSite site(String name) {
        return new CallSite(name, properties);
    }
}
