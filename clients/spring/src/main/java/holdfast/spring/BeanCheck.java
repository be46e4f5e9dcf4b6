package holdfast.spring;

import java.lang.reflect.Method;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import org.springframework.aop.Advisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.framework.autoproxy.AbstractAutoProxyCreator;
import org.springframework.aop.scope.ScopedObject;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.AbstractBeanDefinition;
import org.springframework.beans.factory.support.AbstractBeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.BeanDefinitionRegistryPostProcessor;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationContextAware;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.Environment;

/**
 * Refuses each bean that could run a {@link DistributedLock} method without its proxy, and so without its lock.
 *
 * <p>It first checks the declared type of each definition. That covers lazy and prototype beans, comes before a
 * constructor can call a locked method, and also runs in a build with AOT. The actual class can be a subtype, so it
 * checks that when Spring creates the bean.
 */
final class BeanCheck implements BeanDefinitionRegistryPostProcessor, BeanPostProcessor, ApplicationContextAware {
    private final Set<Class<?>> checked = ConcurrentHashMap.newKeySet();
    /** The beans with a definition that Spring has created, as opposed to a mock that a test has put in their place. */
    private final Set<String> created = ConcurrentHashMap.newKeySet();
    private ConfigurableListableBeanFactory beans;
    private Environment environment;

    /** To autowire a constructor, Spring would create each {@code FactoryBean} before its definition is complete. */
    @Override
    public void setApplicationContext(ApplicationContext context) {
        beans = ((ConfigurableApplicationContext) context).getBeanFactory();
        environment = context.getEnvironment();
    }

    /** Spring registers the usual post-processors later, and so does not show them the beans that these need. */
    @Override
    public void postProcessBeanDefinitionRegistry(BeanDefinitionRegistry registry) {
        Stream.of(beans.getSingletonNames()).filter(beans::containsBeanDefinition).forEach(created::add);
        beans.addBeanPostProcessor(new BeanPostProcessor() {
            @Override
            public Object postProcessBeforeInitialization(Object bean, String name) {
                checkCreated(bean, name);
                return bean;
            }
        });
    }

    @Override
    public void postProcessBeanFactory(ConfigurableListableBeanFactory factory) {
        for (String name : beans.getBeanNamesForType(Object.class, true, false)) {
            Class<?> type = beans.getType(name, false);
            if (type != null) {
                check(LockedClass.of(type), name);
            }
        }
    }

    /** This also gets the products of a {@code FactoryBean}, and comes after the proxy is made. */
    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        for (Object layer : layers(bean)) {
            if (layer instanceof Advised proxy && bodyAdvisor(proxy) != null) {
                makeBodyInnermost(proxy);
            } else if (!(layer instanceof ScopedObject || AopUtils.isCglibProxy(layer))) {
                checkClass(LockedClass.of(layer.getClass()));
            }
        }
        return bean;
    }

    /** Call it at the end of the start, for each bean with locked methods. */
    void checkStarted(LockedClass locked, String name) {
        checkClass(locked);
        if (!beans.containsSingleton(name) || !beans.isSingleton(name)) {
            return;
        }

        Object bean = beans.getBean(name);
        if (bean instanceof ScopedObject || layers(bean).stream()
                .anyMatch(each -> each instanceof Advised proxy && bodyAdvisor(proxy) != null)) {
            postProcessAfterInitialization(bean, name);
        } else if (created.contains(name)) {
            throw site(locked).failure(Hazard.BEAN_WITHOUT_PROXY);
        } else {
            site(locked).warn(Hazard.READY_MADE_BEAN);
        }
    }

    /** The classes with locked methods that have passed. */
    List<Class<?>> searched() {
        return checked.stream().filter(each -> LockedClass.of(each).hasLocks()).toList();
    }

    /** This comes before the lifecycle methods. */
    private void checkCreated(Object bean, String name) {
        if (beans.containsBeanDefinition(name)) {
            created.add(name);
        }
        LockedClass locked = LockedClass.of(bean.getClass());
        check(locked, name);

        if (locked.hasLocks() && ((AbstractBeanFactory) beans).getBeanPostProcessors().stream()
                .noneMatch(AbstractAutoProxyCreator.class::isInstance)) {
            throw site(locked).failure(Hazard.BEAN_WITHOUT_PROXY);
        }
    }

    private void check(LockedClass locked, String name) {
        checkClass(locked);
        if (locked.hasLocks()) {
            AbstractBeanDefinition definition = beans.containsBeanDefinition(name)
                    ? (AbstractBeanDefinition) beans.getMergedBeanDefinition(name) : new RootBeanDefinition();
            Callbacks.findLocked(locked, definition).ifPresent(callback -> {
                throw site(locked, callback).failure(Hazard.LIFECYCLE_CALLBACK);
            });
        }
    }

    private void checkClass(LockedClass locked) {
        if (checked.contains(locked.type())) {
            return;
        }
        locked.overlooked().forEach(each -> site(locked, each).refuse(Hazard.OVERLOOKED_ANNOTATION));
        if (locked.hasLocks()) {
            search(locked);
        }
        checked.add(locked.type());
    }

    private void search(LockedClass locked) {
        SelfCalls.Findings calls;
        try {
            calls = SelfCalls.search(locked);
        } catch (RuntimeException | LinkageError unreadable) {
            if (AotSearch.hasPassed(locked.type())) {
                return;
            }
            throw site(locked).failure(Hazard.UNREADABLE_CLASS, unreadable);
        }

        if (!calls.reachable().isEmpty()) {
            throw site(locked).failure(
                    Hazard.CALL_ON_THIS, String.join("; ", calls.reachable()), locked.type().getSimpleName());
        }
        if (!calls.unused().isEmpty()) {
            site(locked).warn(Hazard.DEFAULT_METHOD, String.join("; ", calls.unused()));
        }
    }

    /** An aspect without an order can come after the body's advice. Its retries would then skip the checks there. */
    private static void makeBodyInnermost(Advised proxy) {
        Advisor body = bodyAdvisor(proxy);
        if (!proxy.isFrozen() && proxy.indexOf(body) < proxy.getAdvisorCount() - 1) {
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

    private CallSite site(LockedClass locked) {
        return new CallSite(locked.type().getName(), CallProperties.of(environment));
    }

    private CallSite site(LockedClass locked, Method method) {
        return new CallSite(locked.type().getName() + "." + method.getName(), CallProperties.of(environment));
    }
}
