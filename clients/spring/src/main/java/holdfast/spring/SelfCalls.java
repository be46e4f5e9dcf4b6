package holdfast.spring;

import static holdfast.spring.ClassFiles.name;
import static holdfast.spring.ClassFiles.owner;
import static holdfast.spring.ClassFiles.signature;

import holdfast.spring.CallScanner.Place;
import holdfast.spring.Frame.Value;
import java.lang.classfile.Attributes;
import java.lang.classfile.ClassModel;
import java.lang.classfile.FieldModel;
import java.lang.classfile.MethodModel;
import java.lang.classfile.MethodSignature;
import java.lang.classfile.Opcode;
import java.lang.classfile.Signature;
import java.lang.classfile.TypeKind;
import java.lang.classfile.attribute.SignatureAttribute;
import java.lang.classfile.instruction.FieldInstruction;
import java.lang.classfile.instruction.InvokeDynamicInstruction;
import java.lang.classfile.instruction.InvokeInstruction;
import java.lang.constant.ClassDesc;
import java.lang.constant.ConstantDescs;
import java.lang.constant.DirectMethodHandleDesc;
import java.lang.constant.MethodTypeDesc;
import java.lang.invoke.MethodHandleInfo;
import java.lang.reflect.AccessFlag;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * Finds each way in which a bean can reach its own {@link DistributedLock} methods without the proxy.
 *
 * <p>It follows {@code this} through the application's methods, lambdas and private fields. Where the bean leaves the
 * code that can be followed, the declared type decides: a {@code Runnable} can be run, and a type variable can stand
 * for the bean's own class, but a plain {@code Object} has no locked method. A false finding costs the user a small
 * change, and a missed one allows two holders, so each doubt counts as a finding.
 */
final class SelfCalls implements CallScanner.Uses {
    /** They take an {@code Object} in order to call its methods. */
    private static final Pattern REFLECTIVE = Pattern.compile(
            "java/lang/reflect/Method\\.invoke|.*/MethodHandle\\.bindTo|.*Utils\\.invokeMethod|.*EventBus\\.register");
    /** Compilers pass {@code this} to them as a type variable, and they do not use it. */
    private static final Pattern HARMLESS = Pattern.compile("java/util/Objects\\.requireNonNull|kotlin/properties/.*");

    private final BeanCode code;
    private final List<String> lockedNames;
    /** Each finding, with the entry that has led to it. */
    private final Map<String, String> found = new LinkedHashMap<>();
    private final Set<Visit> visited = new HashSet<>();
    private final Set<Visit> returningBean = new HashSet<>();
    private final Set<FieldModel> fieldsWithBean = new LinkedHashSet<>();
    /** The classes whose constructors have received the bean. They can read a field that they inherit. */
    private final Set<ClassModel> constructed = new LinkedHashSet<>();
    private MethodModel entry;

    /** Each text describes one call. A library's default method is {@code unused} if the bean never calls it. */
    record Findings(List<String> reachable, List<String> unused) {}

    private record Visit(MethodModel method, List<Value> parameters) {}

    private record Call(String owner, String name, MethodTypeDesc type, boolean hasReceiver, boolean isVirtual) {
        String signature() {
            return name + type.descriptorString();
        }
    }

    private SelfCalls(BeanCode code) {
        this.code = code;
        lockedNames = code.lockedNames();
    }

    /** Throws a {@link RuntimeException} or a {@link LinkageError} if a class cannot be read. */
    static Findings search(LockedClass locked) {
        BeanCode code = new BeanCode(locked);
        Map<Boolean, List<MethodModel>> isOfLibrary = code.entries().stream().filter(each -> each.code().isPresent())
                .collect(Collectors.partitioningBy(
                        each -> owner(each).flags().has(AccessFlag.INTERFACE) && code.isLibrary(name(owner(each)))));
        return new Findings(new SelfCalls(code).searchFrom(isOfLibrary.get(false)),
                new SelfCalls(code).searchFrom(isOfLibrary.get(true)));
    }

    /** A field or a result can turn out to be the bean after its use was scanned, so it repeats until none does. */
    private List<String> searchFrom(List<MethodModel> entries) {
        int known;
        do {
            known = countFacts();
            visited.clear();
            // If such a method returns `this`, Spring gives its caller the proxy instead.
            for (MethodModel method : entries) {
                entry = method;
                visit(method, List.of(Value.BEAN));
            }
            List.copyOf(fieldsWithBean).forEach(this::visitReaders);
        } while (countFacts() > known);
        return found.entrySet().stream().map(each -> each.getKey() + each.getValue()).toList();
    }

    private int countFacts() {
        return returningBean.size() + fieldsWithBean.size() + constructed.size();
    }

    private void visitReaders(FieldModel field) {
        List<MethodModel> readers = Stream.concat(code.files.nest(field.parent().orElseThrow()).stream(),
                constructed.stream()).flatMap(each -> each.methods().stream())
                .filter(each -> each.code().stream().flatMap(body -> body.elementStream())
                        .anyMatch(element -> element instanceof FieldInstruction access && refersTo(access, field)))
                .toList();
        for (MethodModel reader : readers) {
            entry = reader;
            if (visit(reader, List.of())) {
                leaveAs(genericType(reader).result(), new Place(reader, 0), "returns `this` to its caller");
            }
        }
    }

    /** Returns whether the method may return the bean. */
    private boolean visit(MethodModel method, List<Value> parameters) {
        Visit visit = new Visit(method, parameters);
        if (visited.add(visit) && CallScanner.scan(method, parameters, this)) {
            returningBean.add(visit);
        }
        return returningBean.contains(visit);
    }

    @Override
    public boolean call(Place place, InvokeInstruction call, List<Value> operands) {
        boolean hasReceiver = call.opcode() != Opcode.INVOKESTATIC;
        return follow(place, new Call(call.owner().asInternalName(), call.name().stringValue(), call.typeSymbol(),
                hasReceiver, hasReceiver && call.opcode() != Opcode.INVOKESPECIAL), operands);
    }

    /** A lambda or a method reference counts as a call of its body, because any code may run it. */
    @Override
    public void capture(Place place, InvokeDynamicInstruction call, List<Value> operands) {
        String factory = internalName(call.bootstrapMethod().owner());
        if (factory.equals("java/lang/invoke/LambdaMetafactory")) {
            DirectMethodHandleDesc body = (DirectMethodHandleDesc) call.bootstrapArgs().get(1);
            Call target = callOf(body);
            Stream<Value> created = Stream.of(Value.OTHER).filter(_ -> target.name.equals(ConstantDescs.INIT_NAME));
            if (follow(place, target, Stream.concat(created, operands.stream()).toList())) {
                leaveAs(Signature.of(target.type.returnType()), place, "returns `this` from a lambda");
            }
        } else if (!factory.startsWith("java/lang/")) {
            report(place, "passes `this` to a dynamic call", lockedNames);
        }
    }

    @Override
    public void store(Place place, FieldInstruction access) {
        FieldModel field = code.files.field(access);
        fieldsWithBean.add(field);
        if (!field.flags().has(AccessFlag.PRIVATE) && !field.flags().has(AccessFlag.SYNTHETIC)) {
            Signature type = field.findAttribute(Attributes.signature()).map(SignatureAttribute::asTypeSignature)
                    .orElse(Signature.of(field.fieldTypeSymbol()));
            leaveAs(type, place, "stores `this` in the field " + field.fieldName());
        }
    }

    @Override
    public void storeInArray(Place place) {
        report(place, "stores `this` in an array", lockedNames);
    }

    @Override
    public boolean mayHoldBean(FieldInstruction access) {
        return fieldsWithBean.stream().anyMatch(each -> refersTo(access, each));
    }

    @Override
    public boolean isLockedName(String text) {
        return lockedNames.contains(text);
    }

    /** Returns whether the result of the call may be the bean. */
    private boolean follow(Place place, Call call, List<Value> operands) {
        Optional<MethodModel> named = code.files.method(call.owner, call.signature());
        boolean isOnBean = call.hasReceiver && operands.getFirst() == Value.BEAN;
        if (isOnBean && canBeOverridden(named) && code.isLocked(call.signature()) && !continuesOverride(place, call)) {
            report(place, "calls " + call.name + " on `" + (call.isVirtual ? "this" : "super") + "`");
            return false;
        }

        Optional<MethodModel> target = isOnBean ? targetOnBean(call, named) : named.filter(it -> canFollow(call, it));
        if (target.flatMap(MethodModel::code).isEmpty()) {
            return leaveAsArgument(place, call, named, operands);
        }
        if (!isOnBean && BeanCode.isConstructor(target.get())) {
            checkReflection(place, call, operands);
            constructed.add(owner(target.get()));
        }
        return visit(target.get(), operands);
    }

    private Optional<MethodModel> targetOnBean(Call call, Optional<MethodModel> named) {
        return call.isVirtual && canBeOverridden(named) ? code.implementation(call.signature()) : named;
    }

    private static boolean canBeOverridden(Optional<MethodModel> method) {
        return method.map(BeanCode::isVirtual).orElse(true);
    }

    /** An override that calls {@code super} is still inside the call that has taken the lock. */
    private boolean continuesOverride(Place place, Call call) {
        return !call.isVirtual
                && code.implementation(signature(place.method())).equals(code.implementation(call.signature()));
    }

    /** A library's constructor counts because Kotlin keeps the receiver of {@code this::sell} in a library's field. */
    private boolean canFollow(Call call, MethodModel method) {
        boolean isOnlyTarget = !call.isVirtual || !BeanCode.isVirtual(method) || method.flags().has(AccessFlag.FINAL)
                || code.files.withSupertypes(List.of(call.owner)).getFirst().flags().has(AccessFlag.FINAL);
        return isOnlyTarget && !call.owner.startsWith("java/")
                && (BeanCode.isConstructor(method) || !code.isLibrary(name(owner(method))));
    }

    /** Judges a call whose code is not followed. Returns whether its result may be the bean. */
    private boolean leaveAsArgument(Place place, Call call, Optional<MethodModel> named, List<Value> operands) {
        if (HARMLESS.matcher(call.owner + "." + call.name).matches()) {
            return call.name.equals("requireNonNull");
        }
        checkReflection(place, call, operands);

        // The generic type of a constructor omits the parameters that the compiler has added.
        List<Signature> types = named.map(SelfCalls::genericType)
                .filter(each -> each.arguments().size() == call.type.parameterCount())
                .orElse(MethodSignature.of(call.type)).arguments();
        for (int at = 0; at < types.size(); at++) {
            if (argument(call, operands, at) == Value.BEAN) {
                leaveAs(types.get(at), place, passing(call));
            }
        }
        return false;
    }

    /** Frameworks take an object and the name of its method, as in {@code handle(this, "pay")}. */
    private void checkReflection(Place place, Call call, List<Value> operands) {
        boolean isReflective = REFLECTIVE.matcher(call.owner + "." + call.name).matches();
        for (int at = 1; at < call.type.parameterCount(); at++) {
            isReflective |= argument(call, operands, at - 1) == Value.BEAN
                    && argument(call, operands, at) == Value.LOCKED_NAME
                    && call.type.parameterType(at).equals(ConstantDescs.CD_String) && code.isLibrary(call.owner);
        }
        if (isReflective) {
            report(place, passing(call), lockedNames);
        }
    }

    private void leaveAs(Signature type, Place place, String action) {
        List<String> callable = type instanceof Signature.ClassTypeSig declared
                ? code.lockedNames(internalName(declared.classDesc())) : lockedNames;
        if (!callable.isEmpty()) {
            report(place, action, callable);
        }
    }

    private void report(Place place, String action, List<String> callable) {
        report(place, action + ", so other code can call " + String.join(" and ", callable));
    }

    private void report(Place place, String action) {
        String origin = place.method() == entry ? "" : " (reached from " + new Place(entry, 0) + ")";
        found.putIfAbsent(place + " " + action, origin);
    }

    private boolean refersTo(FieldInstruction access, FieldModel field) {
        return field.fieldName().equalsString(access.name().stringValue()) && code.files.field(access) == field;
    }

    /** A lambda has only captured its first arguments. */
    private static Value argument(Call call, List<Value> operands, int index) {
        int slot = (call.hasReceiver ? 1 : 0) + call.type.parameterList().stream().limit(index)
                .mapToInt(each -> TypeKind.from(each).slotSize()).sum();
        return slot < operands.size() ? operands.get(slot) : Value.OTHER;
    }

    private static Call callOf(DirectMethodHandleDesc body) {
        int kind = body.refKind();
        return new Call(internalName(body.owner()), body.methodName(),
                MethodTypeDesc.ofDescriptor(body.lookupDescriptor()), kind != MethodHandleInfo.REF_invokeStatic,
                kind == MethodHandleInfo.REF_invokeVirtual || kind == MethodHandleInfo.REF_invokeInterface);
    }

    private static String passing(Call call) {
        return "passes `this` to " + call.owner.replaceFirst(".*/", "") + "." + call.name;
    }

    private static MethodSignature genericType(MethodModel method) {
        return method.findAttribute(Attributes.signature()).map(SignatureAttribute::asMethodSignature)
                .orElse(MethodSignature.of(method.methodTypeSymbol()));
    }

    private static String internalName(ClassDesc type) {
        return type.descriptorString().substring(1, type.descriptorString().length() - 1);
    }
}
