package holdfast.spring;

import java.lang.invoke.MethodHandle;
import java.lang.reflect.Constructor;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.springframework.aop.Advisor;
import org.springframework.beans.BeanInstantiationException;
import org.springframework.beans.BeanUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.support.AbstractAutowireCapableBeanFactory;
import org.springframework.beans.factory.support.InstantiationStrategy;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.core.KotlinDetector;
import org.springframework.core.OrderComparator;
import org.springframework.transaction.interceptor.BeanFactoryTransactionAttributeSourceAdvisor;
import org.springframework.util.Assert;
import org.springframework.util.ObjectUtils;
import org.springframework.util.function.SingletonSupplier;

/**
 * Makes Spring construct each bean with locked methods as its {@link GuardedClass}. Where that is impossible, the bean
 * is constructed as usual, and {@link BeanCheck} names it.
 */
final class GuardedBeans implements InstantiationStrategy {
    final Supplier<List<Object>> advice;

    private final InstantiationStrategy usual;
    private final Set<String> created = ConcurrentHashMap.newKeySet();
    private final Map<Class<?>, String> obstacles = new ConcurrentHashMap<>();

    private GuardedBeans(AbstractAutowireCapableBeanFactory beans) {
        usual = beans.getInstantiationStrategy();
        advice = SingletonSupplier.of(() -> findAdvice(beans));
    }

    /** The first call installs it. */
    static GuardedBeans of(BeanFactory beans) {
        AbstractAutowireCapableBeanFactory factory = (AbstractAutowireCapableBeanFactory) beans;
        if (!(factory.getInstantiationStrategy() instanceof GuardedBeans)) {
            factory.setInstantiationStrategy(new GuardedBeans(factory));
        }
        return (GuardedBeans) factory.getInstantiationStrategy();
    }

    /** False for an object that was registered ready-made, such as the mock of a test. */
    boolean hasCreated(String name) {
        return created.contains(name);
    }

    /** Why a bean of this class has no guard. */
    String obstacle(Class<?> type) {
        return obstacles.getOrDefault(type, "Spring does not call its constructor, as with a @Bean method");
    }

    @Override
    public Object instantiate(RootBeanDefinition bean, String name, BeanFactory owner) {
        return construct(bean, name, new Class<?>[0], new Object[0], () -> usual.instantiate(bean, name, owner));
    }

    @Override
    public Object instantiate(
            RootBeanDefinition bean, String name, BeanFactory owner, Constructor<?> constructor, Object... arguments) {
        return construct(bean, name, constructor.getParameterTypes(), arguments,
                () -> usual.instantiate(bean, name, owner, constructor, arguments));
    }

    @Override
    public Object instantiate(RootBeanDefinition bean, String name, BeanFactory owner, Object factory, Method method,
            Object... arguments) {
        created.add(String.valueOf(name));
        return usual.instantiate(bean, name, owner, factory, method, arguments);
    }

    @Override
    public Class<?> getActualBeanClass(RootBeanDefinition bean, String name, BeanFactory owner) {
        return usual.getActualBeanClass(bean, name, owner);
    }

    private Object construct(
            RootBeanDefinition bean, String name, Class<?>[] parameters, Object[] arguments, Supplier<Object> plain) {
        created.add(String.valueOf(name));
        LockedClass locked = LockedClass.of(bean.getBeanClass());
        if (!locked.hasLocks()) {
            return plain.get();
        }

        try {
            Assert.state(bean.getBeanClass() == locked.type() && !bean.hasMethodOverrides(),
                    "Spring has its own subclass of it, for @Lookup or for @Configuration with proxyBeanMethods");
            Assert.state(!needsKotlinDefault(locked.type(), arguments), "its constructor needs a default argument");
            return constructGuarded(locked, parameters, arguments);
        } catch (BeanInstantiationException failed) {
            // So fails a constructor that inspects getClass(), for example for the arguments of its generic superclass.
            Throwable cause = failed.getCause();
            if (!(cause instanceof ClassCastException || cause instanceof NullPointerException)) {
                throw failed;
            }
            obstacles.put(locked.type(), "its constructor fails in a subclass: " + cause);
        } catch (NoSuchMethodException hidden) {
            obstacles.put(locked.type(), "its constructor is private");
        } catch (ReflectiveOperationException | RuntimeException | LinkageError impossible) {
            obstacles.put(locked.type(), String.valueOf(impossible.getMessage()));
        }
        return plain.get();
    }

    private Object constructGuarded(LockedClass locked, Class<?>[] parameters, Object[] arguments)
            throws ReflectiveOperationException {
        Class<?> subclass = GuardedClass.of(locked);
        MethodHandle[] guards = new MethodHandle[locked.methods().size()];
        for (int at = 0; at < guards.length; at++) {
            guards[at] = Guard.of(subclass, locked.methods().get(at), advice);
        }

        Constructor<?> constructor =
                subclass.getConstructor(ObjectUtils.addObjectToArray(parameters, MethodHandle[].class, 0));
        return BeanUtils.instantiateClass(constructor, ObjectUtils.addObjectToArray(arguments, guards, 0));
    }

    /** Spring passes null for such an argument, and leaves it to Kotlin's reflection to call another constructor. */
    private static boolean needsKotlinDefault(Class<?> type, Object[] arguments) {
        return KotlinDetector.isKotlinType(type) && Arrays.asList(arguments).contains(null)
                && Stream.of(type.getDeclaredConstructors()).anyMatch(Constructor::isSynthetic);
    }

    /**
     * The advice for a call that has bypassed the proxy. It includes the transaction, because the fence and the checks
     * of the lock rely on the method's {@code @Transactional}. Other advice stays off, as for any call on {@code this}.
     */
    private static List<Object> findAdvice(BeanFactory beans) {
        List<Advisor> advisors = new ArrayList<>();
        beans.getBeanProvider(BeanFactoryTransactionAttributeSourceAdvisor.class).forEach(advisors::add);
        advisors.add(beans.getBean(HoldfastAutoConfiguration.LOCK_ADVISOR, Advisor.class));
        advisors.add(beans.getBean(HoldfastAutoConfiguration.BODY_ADVISOR, Advisor.class));
        OrderComparator.sort(advisors);
        return advisors.stream().<Object>map(Advisor::getAdvice).toList();
    }
}
