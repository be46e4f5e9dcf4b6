package holdfast.spring;

import static holdfast.spring.ClassFiles.name;
import static holdfast.spring.ClassFiles.owner;
import static holdfast.spring.ClassFiles.signature;

import java.lang.classfile.ClassModel;
import java.lang.classfile.CodeElement;
import java.lang.classfile.CodeModel;
import java.lang.classfile.MethodModel;
import java.lang.classfile.instruction.InvokeInstruction;
import java.lang.invoke.MethodType;
import java.lang.reflect.AccessFlag;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.security.CodeSource;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.springframework.util.ClassUtils;

/** The bytecode of a bean: which method a call on it runs, which of them are locked, and what belongs to a library. */
final class BeanCode {
    /** Its group is {@code com.acme} for {@code com.acme.shop.Cart}, and {@code shop} for {@code shop.web.Cart}. */
    private static final Pattern ORGANIZATION = Pattern.compile("((?:(?:com|org|net|\\w\\w)\\.)?[^.$]+).*");

    final ClassFiles files;

    private final LockedClass locked;
    private final ClassLoader loader;
    private final List<ClassModel> types;
    private final Set<String> lockedSignatures;
    /** For each signature, the method that overrides all others. */
    private final Map<String, MethodModel> overrides = new LinkedHashMap<>();

    BeanCode(LockedClass locked) {
        this.locked = locked;
        loader = locked.type().getClassLoader();
        files = new ClassFiles(loader);
        types = files.withSupertypes(
                writtenTypes(locked.type()).map(each -> each.getName().replace('.', '/')).toList());
        lockedSignatures = locked.methods().stream().map(each -> each.getName()
                + MethodType.methodType(each.getReturnType(), each.getParameterTypes()).descriptorString())
                .collect(Collectors.toSet());
        methodsOf(types).filter(BeanCode::isVirtual).forEach(each -> overrides.putIfAbsent(signature(each), each));
    }

    /** A proxy, a lambda or a mock has no class file, and adds no call on {@code this} to those of its supertypes. */
    static Stream<Class<?>> writtenTypes(Class<?> type) {
        if (Proxy.isProxyClass(type) || ClassUtils.isLambdaClass(type) || type.getName().contains("$MockitoMock$")) {
            return Stream.concat(Stream.of(type.getSuperclass()), Stream.of(type.getInterfaces()));
        }
        return Stream.of(type);
    }

    /** The methods that Spring or another bean can start with the bean as {@code this}. */
    List<MethodModel> entries() {
        Stream<MethodModel> constructors = types.getFirst().methods().stream().filter(BeanCode::isConstructor);
        Stream<MethodModel> virtual = overrides.keySet().stream().flatMap(each -> implementation(each).stream());
        // Spring also calls private methods, as for @PostConstruct. A synthetic one is the body of a lambda.
        Stream<MethodModel> hidden = methodsOf(types).filter(each -> each.flags().has(AccessFlag.PRIVATE)
                && !each.flags().has(AccessFlag.STATIC) && !each.flags().has(AccessFlag.SYNTHETIC));
        // AspectJ's weaver moves the code of a method there, and passes `this` to it in an array.
        Stream<MethodModel> woven = methodsOf(types).filter(each -> signature(each)
                .matches(".*_aroundBody\\d+" + Pattern.quote("(L" + name(owner(each)) + ";") + ".*"));
        return Stream.of(constructors, virtual, hidden, woven).flatMap(each -> each).distinct().toList();
    }

    /** The method that a virtual call on the bean runs, behind the compiler's bridges. */
    Optional<MethodModel> implementation(String signature) {
        return Optional.ofNullable(overrides.get(signature)).map(this::behindBridge);
    }

    boolean isLocked(String signature) {
        return lockedSignatures.contains(signature)
                || implementation(signature).filter(each -> lockedSignatures.contains(signature(each))).isPresent();
    }

    List<String> lockedNames() {
        return locked.methods().stream().map(Method::getName).distinct().sorted().toList();
    }

    /** The locked methods that code can call if it knows the bean as this type. */
    List<String> lockedNames(String type) {
        return methodsOf(files.withSupertypes(List.of(type)))
                .filter(each -> isVirtual(each) && isLocked(signature(each)))
                .map(each -> each.methodName().stringValue()).distinct().sorted().toList();
    }

    /** Another module of the application is no library, so the package must differ too, and not only the jar. */
    boolean isLibrary(String type) {
        Class<?> other = ClassUtils.resolveClassName(type.replace('/', '.'), loader);
        CodeSource source = other.getProtectionDomain().getCodeSource();
        return Stream.concat(Stream.of(locked.type()), locked.methods().stream().map(Method::getDeclaringClass))
                .noneMatch(own -> organization(own).equals(organization(other))
                        || source != null && source.equals(own.getProtectionDomain().getCodeSource()));
    }

    static boolean isConstructor(MethodModel method) {
        return method.methodName().equalsString("<init>");
    }

    static boolean isVirtual(MethodModel method) {
        return !method.flags().has(AccessFlag.PRIVATE) && !method.flags().has(AccessFlag.STATIC)
                && !isConstructor(method);
    }

    private MethodModel behindBridge(MethodModel method) {
        if (!method.flags().has(AccessFlag.BRIDGE)) {
            return method;
        }
        for (CodeElement element : method.code().map(CodeModel::elementList).orElse(List.of())) {
            if (element instanceof InvokeInstruction call && call.name().equals(method.methodName())) {
                String target = call.name().stringValue() + call.type().stringValue();
                Optional<MethodModel> bridged = switch (call.opcode()) {
                    case INVOKESPECIAL -> files.method(call.owner().asInternalName(), target).map(this::behindBridge);
                    case INVOKESTATIC -> Optional.empty();
                    default -> implementation(target);
                };
                return bridged.orElse(method);
            }
        }
        return method;
    }

    private static Stream<MethodModel> methodsOf(List<ClassModel> types) {
        return types.stream().flatMap(each -> each.methods().stream());
    }

    private static String organization(Class<?> type) {
        return ORGANIZATION.matcher(type.getName()).replaceFirst("$1");
    }
}
