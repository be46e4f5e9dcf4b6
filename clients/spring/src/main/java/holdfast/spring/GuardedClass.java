package holdfast.spring;

import static java.lang.classfile.ClassFile.ACC_BRIDGE;
import static java.lang.classfile.ClassFile.ACC_FINAL;
import static java.lang.classfile.ClassFile.ACC_PRIVATE;
import static java.lang.classfile.ClassFile.ACC_PROTECTED;
import static java.lang.classfile.ClassFile.ACC_PUBLIC;
import static java.lang.classfile.ClassFile.ACC_SYNTHETIC;
import static java.lang.classfile.ClassFile.ACC_TRANSIENT;
import static java.lang.classfile.ClassFile.ACC_VARARGS;
import static java.lang.constant.ConstantDescs.CD_MethodHandle;
import static java.lang.constant.ConstantDescs.CD_void;
import static java.lang.constant.ConstantDescs.INIT_NAME;

import java.lang.annotation.Annotation;
import java.lang.annotation.Repeatable;
import java.lang.classfile.AccessFlags;
import java.lang.classfile.Attributes;
import java.lang.classfile.ClassBuilder;
import java.lang.classfile.ClassFile;
import java.lang.classfile.CodeBuilder;
import java.lang.classfile.CodeModel;
import java.lang.classfile.MethodModel;
import java.lang.classfile.TypeKind;
import java.lang.classfile.attribute.RuntimeVisibleAnnotationsAttribute;
import java.lang.classfile.attribute.SignatureAttribute;
import java.lang.constant.ClassDesc;
import java.lang.constant.MethodTypeDesc;
import java.lang.invoke.MethodHandles;
import java.lang.reflect.Constructor;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.List;
import java.util.stream.Stream;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;

/**
 * Generates the subclass that sees each call of a bean's locked methods, also one on {@code this}. In effect:
 *
 * <pre>
 * class Shop$$Locked extends Shop {
 *     Shop$$Locked(MethodHandle[] guards, Stock stock) { this.guards = guards; super(stock); }
 *     void sell(long id) { guards[0].invokeExact(this, id); }
 * }
 * </pre>
 *
 * <p>Other libraries must find the same bean as before. So each override is a bridge with the annotations of its
 * method, as javac writes it for an inherited method: a lookup finds these, and a scan counts no method twice. CGLIB
 * can do neither. The {@code $$} in the name makes Spring look at the superclass.
 */
final class GuardedClass {
    private static final String SUFFIX = "$$Locked";
    private static final String GUARDS = "$$guards";
    private static final ClassDesc GUARDS_TYPE = CD_MethodHandle.arrayType();
    private static final ClassValue<Class<?>> DEFINED = new ClassValue<>() {
        @Override
        protected Class<?> computeValue(Class<?> type) {
            try {
                return MethodHandles.privateLookupIn(type, MethodHandles.lookup())
                        .defineClass(new GuardedClass(LockedClass.of(type)).write());
            } catch (IllegalAccessException closed) {
                throw new IllegalStateException(closed.getMessage(), closed);
            }
        }
    };

    private final LockedClass locked;
    private final ClassDesc parent;
    private final ClassDesc self;

    private GuardedClass(LockedClass locked) {
        this.locked = locked;
        parent = describe(locked.type());
        self = ClassDesc.of(locked.type().getName() + SUFFIX);
    }

    /** Synchronized, because the JVM accepts each name once. Throws {@link LinkageError} for a final class. */
    static synchronized Class<?> of(LockedClass locked) {
        return DEFINED.get(locked.type());
    }

    static boolean isInstance(Object bean) {
        return bean.getClass().getName().endsWith(SUFFIX);
    }

    private byte[] write() {
        return ClassFile.of().build(self, subclass -> {
            subclass.withSuperclass(parent).withFlags(ACC_PUBLIC);
            subclass.withField(GUARDS, GUARDS_TYPE, ACC_PRIVATE | ACC_FINAL | ACC_TRANSIENT | ACC_SYNTHETIC);
            copyAnnotations(subclass);

            Stream.of(locked.type().getDeclaredConstructors()).filter(each -> !Modifier.isPrivate(each.getModifiers()))
                    .forEach(each -> addConstructor(subclass, each));
            locked.methods().forEach(each -> addGuard(subclass, each));
            locked.bridges().forEach((bridge, target) -> addBridge(subclass, bridge, target));
        });
    }

    /** An aspect often looks for its annotation on {@code getTarget().getClass()}. */
    private void copyAnnotations(ClassBuilder subclass) {
        List<ClassDesc> wanted = Stream.of(locked.type().getDeclaredAnnotations()).map(Annotation::annotationType)
                .filter(each -> !isCollected(each) && !each.getName().equals("kotlin.Metadata"))
                .map(GuardedClass::describe).toList();
        LockedClass.read(locked.type()).findAttribute(Attributes.runtimeVisibleAnnotations())
                .map(all -> all.annotations().stream().filter(each -> wanted.contains(each.classSymbol())).toList())
                .ifPresent(copies -> subclass.with(RuntimeVisibleAnnotationsAttribute.of(copies)));
    }

    /** Libraries collect a repeatable annotation from all superclasses, so a copy would register a second listener. */
    private static boolean isCollected(Class<?> annotation) {
        Method value = ClassUtils.getMethodIfAvailable(annotation, "value");
        Class<?> element = value == null ? null : value.getReturnType().getComponentType();
        return annotation.isAnnotationPresent(Repeatable.class)
                || element != null && element.isAnnotationPresent(Repeatable.class);
    }

    /** The field is set first, because the bean's constructor can already call a locked method. */
    private void addConstructor(ClassBuilder subclass, Constructor<?> original) {
        MethodTypeDesc type = MethodTypeDesc.of(
                CD_void, Stream.of(original.getParameterTypes()).map(GuardedClass::describe).toList());
        subclass.withMethodBody(INIT_NAME, type.insertParameterTypes(0, GUARDS_TYPE), ACC_PUBLIC, code -> {
            code.aload(0).aload(1).putfield(self, GUARDS, GUARDS_TYPE).aload(0);
            for (int at = 0; at < type.parameterCount(); at++) {
                code.loadLocal(TypeKind.from(type.parameterType(at)), code.parameterSlot(at + 1));
            }
            code.invokespecial(parent, INIT_NAME, type).return_();
        });
    }

    private void addGuard(ClassBuilder subclass, Method method) {
        Assert.state((method.getModifiers() & (ACC_PUBLIC | ACC_PROTECTED)) != 0
                || method.getDeclaringClass().getPackage() == locked.type().getPackage(),
                () -> method.getName() + " is private to another package");
        MethodTypeDesc type = LockedClass.descriptor(method);
        MethodModel original = LockedClass.read(method.getDeclaringClass()).methods().stream()
                .filter(each -> LockedClass.signature(method).equals(each.methodName() + "" + each.methodType()))
                .findFirst().orElseThrow();

        subclass.withMethod(method.getName(), type, flagsOfOverride(method), override -> {
            original.elementStream().filter(each -> !(each instanceof AccessFlags || each instanceof CodeModel
                    || each instanceof SignatureAttribute)).forEach(override);
            override.withCode(code -> {
                code.aload(0).getfield(self, GUARDS, GUARDS_TYPE).loadConstant(locked.methods().indexOf(method));
                loadArguments(code.aaload(), type, type);
                code.invokevirtual(CD_MethodHandle, "invokeExact", type.insertParameterTypes(0, parent));
                code.return_(TypeKind.from(type.returnType()));
            });
        });
    }

    /** If the target is inherited, the compiler's bridge calls it on {@code super}, and so would miss the guard. */
    private void addBridge(ClassBuilder subclass, Method bridge, Method target) {
        MethodTypeDesc type = LockedClass.descriptor(bridge);
        subclass.withMethodBody(bridge.getName(), type, flagsOfOverride(bridge), code -> {
            loadArguments(code, type, LockedClass.descriptor(target));
            code.invokevirtual(self, target.getName(), LockedClass.descriptor(target));
            code.return_(TypeKind.from(type.returnType()));
        });
    }

    /** Pushes {@code this} and the arguments, with the types that {@code wanted} has. */
    private static void loadArguments(CodeBuilder code, MethodTypeDesc given, MethodTypeDesc wanted) {
        code.aload(0);
        for (int at = 0; at < given.parameterCount(); at++) {
            code.loadLocal(TypeKind.from(given.parameterType(at)), code.parameterSlot(at));
            if (!given.parameterType(at).equals(wanted.parameterType(at))) {
                code.checkcast(wanted.parameterType(at));
            }
        }
    }

    private static int flagsOfOverride(Method method) {
        return method.getModifiers() & (ACC_PUBLIC | ACC_PROTECTED | ACC_VARARGS) | ACC_BRIDGE | ACC_SYNTHETIC;
    }

    private static ClassDesc describe(Class<?> type) {
        return type.describeConstable().orElseThrow();
    }
}
