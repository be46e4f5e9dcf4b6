package holdfast.spring;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.lang.classfile.Attributes;
import java.lang.classfile.ClassFile;
import java.lang.classfile.ClassModel;
import java.lang.classfile.FieldModel;
import java.lang.classfile.MethodModel;
import java.lang.classfile.constantpool.ClassEntry;
import java.lang.classfile.instruction.FieldInstruction;
import java.lang.reflect.AccessFlag;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.SequencedSet;
import java.util.stream.Stream;

/**
 * Reads the class files of one class loader, and finds their members as the JVM does. A class is named as in
 * {@code java/util/Map$Entry}, and a signature is a method's name with its descriptor.
 */
final class ClassFiles {
    private final ClassLoader loader;
    private final Map<String, Optional<ClassModel>> files = new HashMap<>();

    ClassFiles(ClassLoader loader) {
        this.loader = loader;
    }

    /** The classes come first, and each type comes before those that it extends. Throws if a file is missing. */
    List<ClassModel> withSupertypes(List<String> names) {
        SequencedSet<ClassModel> upwards = new LinkedHashSet<>();
        names.forEach(name -> addAfterSupertypes(name, upwards));
        return upwards.reversed().stream()
                .sorted(Comparator.comparing(each -> each.flags().has(AccessFlag.INTERFACE))).toList();
    }

    /** The method that {@code owner} declares or inherits. */
    Optional<MethodModel> method(String owner, String signature) {
        return withSupertypes(List.of(owner)).stream().flatMap(each -> each.methods().stream())
                .filter(each -> signature(each).equals(signature)).findFirst();
    }

    FieldModel field(FieldInstruction access) {
        return withSupertypes(List.of(access.owner().asInternalName())).stream().flatMap(each -> each.fields().stream())
                .filter(each -> each.fieldName().equalsString(access.name().stringValue())).findFirst().orElseThrow();
    }

    /** The outermost class around {@code member}, and all classes inside it. Kotlin does not list them as a nest. */
    List<ClassModel> nest(ClassModel member) {
        String outermost = name(member).replaceFirst("\\$.*", "");
        List<ClassModel> found = new ArrayList<>(List.of(member));
        for (int at = 0; at < found.size(); at++) {
            Stream<String> inner = found.get(at).findAttribute(Attributes.innerClasses()).stream()
                    .flatMap(all -> all.classes().stream()).map(each -> each.innerClass().asInternalName());
            Stream.concat(Stream.of(outermost), inner.filter(each -> each.startsWith(outermost + "$")))
                    .flatMap(each -> find(each).stream()).filter(each -> !found.contains(each)).forEach(found::add);
        }
        return found;
    }

    static String name(ClassModel type) {
        return type.thisClass().asInternalName();
    }

    static ClassModel owner(MethodModel method) {
        return method.parent().orElseThrow();
    }

    static String signature(MethodModel method) {
        return method.methodName().stringValue() + method.methodType().stringValue();
    }

    private void addAfterSupertypes(String name, SequencedSet<ClassModel> found) {
        ClassModel type = find(name).orElseThrow(() -> new IllegalStateException(name + ".class is missing"));
        if (!found.contains(type)) {
            Stream.concat(type.superclass().stream(), type.interfaces().stream()).map(ClassEntry::asInternalName)
                    .forEach(each -> addAfterSupertypes(each, found));
            found.add(type);
        }
    }

    private Optional<ClassModel> find(String name) {
        return files.computeIfAbsent(name, _ -> {
            try (InputStream file = loader.getResourceAsStream(name + ".class")) {
                return file == null ? Optional.empty() : Optional.of(ClassFile.of().parse(file.readAllBytes()));
            } catch (IOException unreadable) {
                throw new UncheckedIOException(unreadable);
            }
        });
    }
}
