package holdfast.spring;

import java.lang.reflect.Method;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.support.AopUtils;

/**
 * The innermost advice of a {@link DistributedLock} method. Advice between the lock and the body, such as a retry, can
 * run the body again, which must not happen under a lock that is known to be lost. It also tells the method's
 * {@link Guard} which call already has its lock.
 */
final class BodyInterceptor implements MethodInterceptor {
    /** The call that is on its way from here to its body. Null within the body, whose own calls need their locks. */
    private static final ThreadLocal<MethodInvocation> ADMITTED = new ThreadLocal<>();

    @Override
    public Object invoke(MethodInvocation call) throws Throwable {
        Section section = Section.innermost();
        return admitting(call, () -> section == null ? call.proceed() : section.runBody(call::proceed));
    }

    /** The target of a proxy can be another proxy of the bean. */
    static boolean hasAdmitted(Object bean, Method method) {
        MethodInvocation call = ADMITTED.get();
        return call != null && (call.getThis() == bean || AopUtils.isAopProxy(call.getThis()))
                && AopUtils.getMostSpecificMethod(call.getMethod(), bean.getClass()).equals(method);
    }

    static Object admitting(MethodInvocation call, LockRunner.Work<Object, Throwable> work) throws Throwable {
        MethodInvocation before = ADMITTED.get();
        ADMITTED.set(call);
        try {
            return work.run();
        } finally {
            ADMITTED.set(before);
        }
    }
}
