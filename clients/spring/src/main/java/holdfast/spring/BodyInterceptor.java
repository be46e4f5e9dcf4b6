package holdfast.spring;

import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;

/**
 * The innermost advice of a {@link DistributedLock} method. Advice between the lock and the body, such as a retry, can
 * run the body again, which must not happen under a lock that is known to be lost.
 */
final class BodyInterceptor implements MethodInterceptor {
    @Override
    public Object invoke(MethodInvocation call) throws Throwable {
        Section section = Section.innermost();
        return section == null ? call.proceed() : section.runBody(call::proceed);
    }
}
