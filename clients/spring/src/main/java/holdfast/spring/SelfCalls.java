package holdfast.spring;

import holdfast.spring.BeanCode.Body;
import holdfast.spring.CallScanner.Call;
import java.io.IOException;
import java.lang.reflect.Member;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.springframework.asm.Opcodes;
import org.springframework.asm.Type;
import org.springframework.core.BridgeMethodResolver;
import org.springframework.util.ReflectionUtils;

/**
 * Finds the calls on {@code this} that bypass the proxy of a {@link DistributedLock} method. It refuses those that an
 * entry point without any lock reaches, and warns about the others, whose callers may hold the right lock.
 */
final class SelfCalls {
    private final Class<?> type;
    private final CallProperties properties;
    private final BeanCode code;
    /** The signatures of the locked methods and of their bridges. */
    private final Set<String> locked;

    private SelfCalls(Class<?> type, Set<Method> lockedMethods, CallProperties properties) throws IOException {
        this.type = type;
        this.properties = properties;
        code = new BeanCode(type);
        Stream<Method> bridges = Stream.of(ReflectionUtils.getAllDeclaredMethods(type)).filter(Method::isBridge)
                .filter(each -> lockedMethods.contains(BridgeMethodResolver.findBridgedMethod(each)));
        locked = Stream.concat(lockedMethods.stream(), bridges)
                .map(each -> each.getName() + Type.getMethodDescriptor(each)).collect(Collectors.toSet());
    }

    static void check(Class<?> type, Set<Method> lockedMethods, CallProperties properties) {
        SelfCalls calls;
        try {
            calls = new SelfCalls(type, lockedMethods, properties);
        } catch (IOException | RuntimeException | LinkageError unreadable) {
            new CallSite(type.getName(), properties).warn(Hazard.UNREADABLE_CLASS, unreadable);
            return;
        }
        calls.check();
    }

    private void check() {
        Set<Body> called = code.methods.stream().filter(each -> !each.has(Opcodes.ACC_BRIDGE))
                .flatMap(each -> targets(each, call -> true)).collect(Collectors.toSet());
        for (Body entry : code.methods) {
            boolean isEntry = entry.has(Opcodes.ACC_PUBLIC) || !called.contains(entry) || isLocked(entry);
            if (isEntry && !entry.has(Opcodes.ACC_STATIC) && !entry.has(Opcodes.ACC_BRIDGE) && isReachable(entry)) {
                checkEntry(entry);
            }
        }
        code.innerMethods.forEach(this::checkEntry);
    }

    private void checkEntry(Body entry) {
        boolean takesNoLock = !isLocked(entry) && runsOnTarget(entry) && !isWoven()
                && reachable(entry, call -> true).stream().noneMatch(each -> each.code().mentionsLock);
        Set<Body> certain = takesNoLock ? lockedTargets(entry, Call::isCertain) : Set.of();

        String caller = entry.owner().getName() + "." + entry.name();
        for (Body target : lockedTargets(entry, call -> true)) {
            CallSite site = new CallSite(type.getName() + "." + target.name(), properties);
            if (certain.contains(target)) {
                site.refuse(Hazard.CALL_ON_THIS, caller);
            } else {
                site.warn(Hazard.POSSIBLE_CALL_ON_THIS, caller);
            }
        }
    }

    /** An overridden method is no entry point, unless the override is a bridge that only makes it public. */
    private boolean isReachable(Body entry) {
        return code.isEffective(entry) || code.methods.stream().anyMatch(each -> each.has(Opcodes.ACC_BRIDGE)
                && code.isEffective(each) && targets(each, call -> true).anyMatch(entry::equals));
    }

    /**
     * A final method, or a default method of a repository, can have the proxy as {@code this}. A private method without
     * an annotation may be unused.
     */
    private boolean runsOnTarget(Body entry) {
        boolean mayRunOnProxy = entry.has(Opcodes.ACC_FINAL) || type.isInterface() || Proxy.isProxyClass(type);
        return !mayRunOnProxy && (!entry.has(Opcodes.ACC_PRIVATE) || entry.code().isAnnotated);
    }

    /** AspectJ's advice also runs for a call on {@code this}. Its weaver leaves members with these names. */
    private boolean isWoven() {
        return code.methods.stream().map(Body::owner).distinct()
                .flatMap(each -> Stream.<Member>concat(Stream.of(each.getDeclaredFields()),
                        Stream.of(each.getDeclaredMethods())))
                .anyMatch(each -> each.getName().startsWith("ajc$") || each.getName().contains("_aroundBody"));
    }

    private Set<Body> lockedTargets(Body entry, Predicate<Call> follows) {
        // An override that calls `super` continues the same locked call.
        Predicate<Call> isNewCall = call -> call.isVirtual() || !isLocked(entry) || !isNamedLike(call, entry);
        return reachable(entry, follows).stream().flatMap(each -> targets(each, follows.and(isNewCall)))
                .filter(this::isLocked).collect(Collectors.toCollection(LinkedHashSet::new));
    }

    private static boolean isNamedLike(Call call, Body method) {
        return call.signature().startsWith(method.name() + "(");
    }

    /** {@code entry}, and the methods without the annotation that it reaches on {@code this}. */
    private List<Body> reachable(Body entry, Predicate<Call> follows) {
        List<Body> found = new ArrayList<>(List.of(entry));
        for (int at = 0; at < found.size(); at++) {
            targets(found.get(at), follows).distinct().filter(each -> !isLocked(each) && !found.contains(each))
                    .forEachOrdered(found::add);
        }
        return found;
    }

    private Stream<Body> targets(Body caller, Predicate<Call> follows) {
        return caller.code().calls.stream().filter(follows).flatMap(call -> code.targetOf(call).stream());
    }

    private boolean isLocked(Body method) {
        return locked.contains(method.signature()) && method.owner().isAssignableFrom(type);
    }
}
