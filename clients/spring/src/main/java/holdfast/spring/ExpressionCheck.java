package holdfast.spring;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.expression.spel.SpelNode;
import org.springframework.expression.spel.ast.BeanReference;
import org.springframework.expression.spel.ast.CompoundExpression;
import org.springframework.expression.spel.ast.FunctionReference;
import org.springframework.expression.spel.ast.MethodReference;
import org.springframework.expression.spel.ast.PropertyOrFieldReference;
import org.springframework.expression.spel.ast.VariableReference;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;

/** Finds the unknown names in a key expression without evaluating it. SpEL reads an unknown variable as null. */
record ExpressionCheck(Method method, Map<String, Integer> variables, BeanFactory beans) {
    static final String QUOTES = "; text needs single quotes and an argument needs #, as in \"'orders:' + #id\"";

    /** {@code hasSubject}: whether a bare name has a meaning here, as after a dot or in a projection. */
    void visit(SpelNode node, boolean hasSubject) {
        checkName(node, hasSubject);
        boolean isChain = node instanceof CompoundExpression;
        for (int index = 0; index < node.getChildCount(); index++) {
            visit(node.getChild(index), hasSubject || isChain && index > 0);
        }
        if (isChain && node.getChild(0) instanceof VariableReference first && variables.containsKey(name(first))) {
            Class<?> type = method.getParameterTypes()[variables.get(name(first))];
            for (int index = 1; index < node.getChildCount() && isConcrete(type); index++) {
                type = typeAfter(type, node.getChild(index));
            }
        }
    }

    private void checkName(SpelNode node, boolean hasSubject) {
        String text = node.toStringAST();
        if (node instanceof VariableReference || node instanceof FunctionReference) {
            Assert.isTrue(variables.containsKey(name(node)) || hasSubject && text.equals("#this"),
                    text + " is none of the arguments " + variables.keySet() + " (names need javac -parameters)");
        } else if (node instanceof BeanReference) {
            Assert.isTrue(beans.containsBean(name(node).replace("'", "")), "there is no bean " + text);
        } else if (node instanceof PropertyOrFieldReference || node instanceof MethodReference) {
            Assert.isTrue(hasSubject, text + " is unknown" + QUOTES);
        }
    }

    /** {@code Object} if only the call can tell. */
    private static Class<?> typeAfter(Class<?> type, SpelNode step) {
        Stream<Method> methods = Stream.of(ClassUtils.resolvePrimitiveIfNecessary(type).getMethods());
        if (step instanceof PropertyOrFieldReference property) {
            String name = property.getName();
            Stream<Class<?>> getters = methods.filter(each -> isGetter(each, name)).map(Method::getReturnType);
            Stream<Class<?>> fields =
                    Stream.of(type.getFields()).filter(each -> each.getName().equals(name)).map(each -> each.getType());
            List<Class<?>> found = Stream.concat(getters, fields).distinct().toList();
            Assert.notEmpty(found, type.getName() + " has no property " + name);
            return found.size() == 1 ? found.getFirst() : Object.class;
        }
        if (step instanceof MethodReference call) {
            Assert.isTrue(methods.anyMatch(each -> each.getName().equals(call.getName())),
                    type.getName() + " has no method " + call.getName());
        }
        return Object.class;
    }

    private static boolean isGetter(Method method, String property) {
        return method.getParameterCount() == 0
                && Stream.of("", "get", "is").anyMatch(verb -> method.getName().equalsIgnoreCase(verb + property));
    }

    private static boolean isConcrete(Class<?> type) {
        boolean hidesContent = type == Object.class || type == Optional.class || type == Class.class;
        return type.isPrimitive() || !hidesContent && !Modifier.isAbstract(type.getModifiers());
    }

    private static String name(SpelNode reference) {
        return reference.toStringAST().substring(1);
    }
}
