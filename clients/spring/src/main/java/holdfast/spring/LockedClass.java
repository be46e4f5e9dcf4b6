package holdfast.spring;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.lang.classfile.ClassFile;
import java.lang.classfile.ClassModel;
import java.lang.classfile.MethodModel;
import java.lang.classfile.Opcode;
import java.lang.classfile.instruction.InvokeInstruction;
import java.lang.constant.MethodTypeDesc;
import java.lang.invoke.MethodType;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.BridgeMethodResolver;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ConcurrentReferenceHashMap;
import org.springframework.util.ReflectionUtils;

/**
 * The class of a bean.
 *
 * @param methods those with {@link DistributedLock}, in a fixed order, because {@link GuardedClass} numbers them
 */
record LockedClass(Class<?> type, List<Method> methods) {
    private static final Map<Class<?>, LockedClass> KNOWN = new ConcurrentReferenceHashMap<>();

    /** For a generated subclass, it describes the class that the application has written. */
    static LockedClass of(Class<?> type) {
        return KNOWN.computeIfAbsent(ClassUtils.getUserClass(type), own -> new LockedClass(own, findMethods(own)));
    }

    boolean hasLocks() {
        return !methods.isEmpty();
    }

    /** The bridges that the compiler has made for generic types, each with the locked method that it leads to. */
    Map<Method, Method> bridges() {
        Map<String, Method> bridges = new HashMap<>();
        Stream.of(ReflectionUtils.getAllDeclaredMethods(type)).filter(Method::isBridge)
                .forEach(each -> bridges.putIfAbsent(signature(each), each));
        methods.forEach(each -> bridges.remove(signature(each)));

        Map<Method, Method> targets = new HashMap<>();
        for (Method bridge : bridges.values()) {
            String target = signature(BridgeMethodResolver.findBridgedMethod(bridge));
            methods.stream().filter(each -> signature(each).equals(target)).forEach(each -> targets.put(bridge, each));
        }
        return targets;
    }

    /** Methods that an interface locks, but that come from a superclass without it. Spring finds no lock on them. */
    List<Method> overlooked() {
        return ClassUtils.getAllInterfacesForClassAsSet(type).stream().flatMap(each -> Stream.of(each.getMethods()))
                .filter(each -> isLocked(each) && !isLocked(AopUtils.getMostSpecificMethod(each, type))).toList();
    }

    /** Describes each call such as {@code super.sell()} that does not come from an override of {@code sell}. */
    List<String> callsOfSuper() {
        List<String> locked = Stream.concat(methods.stream(), bridges().keySet().stream())
                .map(LockedClass::signature).toList();
        List<String> found = new ArrayList<>();
        for (Class<?> owner = type; owner != Object.class; owner = owner.getSuperclass()) {
            for (MethodModel caller : read(owner).methods()) {
                String name = caller.methodName().stringValue();
                boolean isLocked = locked.contains(name + caller.methodType());
                caller.code().stream().flatMap(code -> code.elementStream()).forEach(instruction -> {
                    if (instruction instanceof InvokeInstruction call && call.opcode() == Opcode.INVOKESPECIAL
                            && locked.contains(call.name().stringValue() + call.type())
                            && !(isLocked && call.name().equalsString(name))) {
                        found.add(name + " calls super." + call.name());
                    }
                });
            }
        }
        return found;
    }

    static MethodTypeDesc descriptor(Method method) {
        return MethodType.methodType(method.getReturnType(), method.getParameterTypes()).describeConstable().get();
    }

    static String signature(Method method) {
        return method.getName() + descriptor(method).descriptorString();
    }

    static ClassModel read(Class<?> type) {
        try (InputStream file = type.getResourceAsStream(ClassUtils.getClassFileName(type))) {
            if (file == null) {
                throw new IllegalStateException(type.getName() + " has no class file");
            }
            return ClassFile.of().parse(file.readAllBytes());
        } catch (IOException unreadable) {
            throw new UncheckedIOException(unreadable);
        }
    }

    private static List<Method> findMethods(Class<?> type) {
        ReflectionUtils.MethodFilter filter = LockedClass::isLocked;
        try {
            return MethodIntrospector.selectMethods(type, filter).stream().map(BridgeMethodResolver::findBridgedMethod)
                    .distinct().sorted(Comparator.comparing(LockedClass::signature)).toList();
        } catch (IllegalStateException | NoClassDefFoundError incomplete) {
            // It mentions a missing library. Spring fails on such a bean itself, unless it is unused or infrastructure.
            return List.of();
        }
    }

    private static boolean isLocked(Method method) {
        return AnnotatedElementUtils.hasAnnotation(method, DistributedLock.class);
    }
}
