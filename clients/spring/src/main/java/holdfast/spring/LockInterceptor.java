package holdfast.spring;

import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.framework.autoproxy.AutoProxyUtils;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.MethodClassKey;
import org.springframework.util.ClassUtils;

/** Applies {@link DistributedLock}, and checks all of its uses at the start. */
final class LockInterceptor implements MethodInterceptor, SmartInitializingSingleton {
    private final ConfigurableListableBeanFactory beans;
    private final Map<MethodClassKey, LockedMethod> methods = new ConcurrentHashMap<>();

    LockInterceptor(ConfigurableListableBeanFactory beans) {
        this.beans = beans;
    }

    @Override
    public Object invoke(MethodInvocation call) throws Throwable {
        return find(call.getMethod(), AopUtils.getTargetClass(call.getThis())).invoke(call);
    }

    /** This also finds lazy beans, and runs after the migrations of the database. */
    @Override
    public void afterSingletonsInstantiated() {
        for (String name : beans.getBeanNamesForType(Object.class)) {
            Class<?> type = AutoProxyUtils.determineTargetClass(beans, name);
            if (type != null && LockedClass.of(type).hasLocks()) {
                check(name, LockedClass.of(type));
            }
        }
    }

    private void check(String name, LockedClass locked) {
        locked.methods().forEach(method -> find(method, locked.type()).checkTable());
        // So the client is still open when another bean calls this one while it is destroyed.
        beans.registerDependentBean(HoldfastAutoConfiguration.RUNNER, name);
        beans.getBean(BeanCheck.class).checkStarted(locked, name);
    }

    private LockedMethod find(Method method, Class<?> target) {
        Class<?> type = ClassUtils.getUserClass(target);
        MethodClassKey key = new MethodClassKey(method, type);
        LockedMethod found = methods.get(key);
        if (found == null) {
            Method specific = Proxy.isProxyClass(type) ? method : AopUtils.getMostSpecificMethod(method, type);
            found = new LockedMethod(specific, type, beans);
            methods.put(key, found);
        }
        return found;
    }
}
