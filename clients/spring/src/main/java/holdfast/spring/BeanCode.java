package holdfast.spring;

import holdfast.spring.CallScanner.Call;
import java.io.IOException;
import java.io.InputStream;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;
import org.springframework.asm.ClassReader;
import org.springframework.asm.ClassVisitor;
import org.springframework.asm.MethodVisitor;
import org.springframework.asm.Opcodes;
import org.springframework.asm.SpringAsmInfo;
import org.springframework.asm.Type;

/** The methods that can run with a bean as {@code this}: those of its class, its supertypes and their inner classes. */
final class BeanCode {
    /** A method comes before those that it overrides. */
    final List<Body> methods = new ArrayList<>();
    final List<Body> innerMethods = new ArrayList<>();

    /** One method. {@code access} has the flags of {@link Opcodes}. */
    record Body(Class<?> owner, int access, String name, String descriptor, CallScanner code) {
        String signature() {
            return name + descriptor;
        }

        boolean has(int flags) {
            return (access & flags) != 0;
        }
    }

    BeanCode(Class<?> bean) throws IOException {
        for (Class<?> type : supertypes(bean)) {
            scan(type, type, methods);
            for (Class<?> inner : type.getNestMembers()) {
                if (inner.getName().startsWith(type.getName() + "$")) {
                    scan(inner, type, innerMethods);
                }
            }
        }
    }

    /** The method that the JVM runs for this call. Empty if it belongs to the JDK or to another class. */
    Optional<Body> targetOf(Call call) {
        List<Body> candidates = methods.stream().filter(each -> each.signature().equals(call.signature())).toList();
        Optional<Body> named =
                candidates.stream().filter(each -> Type.getInternalName(each.owner).equals(call.owner())).findFirst();
        if (named.isPresent() && (!call.isVirtual() || named.get().has(Opcodes.ACC_PRIVATE))) {
            return named;
        }

        // A call of `super` names the direct superclass, which may only inherit the method.
        return candidates.stream().filter(each -> !each.has(Opcodes.ACC_PRIVATE | Opcodes.ACC_STATIC))
                .filter(each -> call.isVirtual() || isInheritedBy(each, call.owner())).findFirst();
    }

    /** Whether no subclass overrides the method. */
    boolean isEffective(Body method) {
        Call call = new Call(Type.getInternalName(method.owner), method.signature(), true, true);
        return method.name.equals("<init>") || targetOf(call).equals(Optional.of(method));
    }

    private boolean isInheritedBy(Body method, String type) {
        return methods.stream().map(Body::owner)
                .anyMatch(each -> Type.getInternalName(each).equals(type) && method.owner.isAssignableFrom(each));
    }

    /** The classes from the bean's upwards, and then the interfaces, each before those that it extends. */
    private static List<Class<?>> supertypes(Class<?> bean) {
        List<Class<?>> all = withSupertypes(bean).distinct().toList();
        return all.stream().filter(each -> !each.getName().startsWith("java."))
                .sorted(Comparator.<Class<?>, Boolean>comparing(Class::isInterface)
                        .thenComparing(each -> all.stream().filter(each::isAssignableFrom).count()))
                .toList();
    }

    private static Stream<Class<?>> withSupertypes(Class<?> type) {
        Stream<Class<?>> direct =
                Stream.concat(Stream.ofNullable(type.getSuperclass()), Stream.of(type.getInterfaces()));
        return Stream.concat(Stream.of(type), direct.flatMap(BeanCode::withSupertypes));
    }

    /** A generated class, such as a mock, has no file. */
    private static void scan(Class<?> type, Class<?> bean, List<Body> found) throws IOException {
        try (InputStream file = type.getResourceAsStream("/" + Type.getInternalName(type) + ".class")) {
            if (file == null) {
                return;
            }
            new ClassReader(file).accept(new ClassVisitor(SpringAsmInfo.ASM_VERSION) {
                @Override
                public MethodVisitor visitMethod(int access, String name, String descriptor, String generics,
                        String[] exceptions) {
                    // Compilers pass `this` as the first argument of their static helpers.
                    boolean startsWithBean = type == bean && ((access & Opcodes.ACC_STATIC) == 0
                            || descriptor.startsWith("(" + Type.getDescriptor(bean)));
                    CallScanner code = new CallScanner(Type.getInternalName(bean), startsWithBean);
                    found.add(new Body(type, access, name, descriptor, code));
                    return code;
                }
            }, ClassReader.SKIP_DEBUG);
        }
    }
}
