package holdfast.spring;

import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.lang.reflect.Method;
import java.util.List;
import java.util.function.Supplier;
import org.springframework.aop.framework.ReflectiveMethodInvocation;

/**
 * Receives each call of one locked method of a {@link GuardedClass}. A call that has bypassed Spring's proxy gets its
 * advice here, and then arrives a second time, just like one from the proxy.
 *
 * @param body calls the method on {@code super}, with the bean and an array of the arguments
 */
record Guard(Method method, MethodHandle body, Supplier<List<Object>> advice) {
    /** Returns a handle with the type of the method, and with the bean as its first parameter. */
    static MethodHandle of(Class<?> subclass, Method method, Supplier<List<Object>> advice)
            throws ReflectiveOperationException {
        MethodType type = MethodType.methodType(method.getReturnType(), method.getParameterTypes());
        int count = method.getParameterCount();
        MethodHandle body = MethodHandles.privateLookupIn(subclass, MethodHandles.lookup())
                .findSpecial(subclass.getSuperclass(), method.getName(), type, subclass)
                .asFixedArity().asSpreader(Object[].class, count);

        MethodType ofCall = MethodType.methodType(Object.class, Object.class, Object[].class);
        return MethodHandles.lookup().bind(new Guard(method, body.asType(ofCall), advice), "call", ofCall)
                .asCollector(Object[].class, count).asType(type.insertParameterTypes(0, subclass.getSuperclass()));
    }

    Object call(Object bean, Object[] arguments) throws Throwable {
        if (BodyInterceptor.hasAdmitted(bean, method)) {
            return BodyInterceptor.admitting(null, () -> body.invokeExact(bean, arguments));
        }
        return new ReflectiveMethodInvocation(bean, bean, method, arguments, bean.getClass(), advice.get()) {}
                .proceed();
    }
}
