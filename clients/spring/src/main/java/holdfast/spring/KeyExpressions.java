package holdfast.spring;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.context.expression.BeanFactoryResolver;
import org.springframework.core.DefaultParameterNameDiscoverer;
import org.springframework.expression.ExpressionException;
import org.springframework.expression.MethodResolver;
import org.springframework.expression.PropertyAccessor;
import org.springframework.expression.spel.standard.SpelExpression;
import org.springframework.expression.spel.standard.SpelExpressionParser;
import org.springframework.expression.spel.support.ReflectiveMethodResolver;
import org.springframework.expression.spel.support.ReflectivePropertyAccessor;
import org.springframework.expression.spel.support.StandardEvaluationContext;
import org.springframework.expression.spel.support.StandardTypeConverter;
import org.springframework.util.Assert;

/** The key expressions of one method. They are parsed once; an argument is only ever the value of a variable. */
final class KeyExpressions {
    private static final SpelExpressionParser PARSER = new SpelExpressionParser();

    private final List<PropertyAccessor> accessors = List.of(new ReflectivePropertyAccessor());
    private final List<MethodResolver> resolvers = List.of(new ReflectiveMethodResolver());
    private final StandardTypeConverter converter = new StandardTypeConverter();
    /** The index of the argument for each variable. */
    private final Map<String, Integer> variables = new LinkedHashMap<>();
    private final List<SpelExpression> expressions;
    private final BeanFactoryResolver beans;

    KeyExpressions(Method method, String[] sources, ConfigurableListableBeanFactory factory, CallSite site) {
        Assert.notEmpty(sources, "it needs a key");
        String[] names = new DefaultParameterNameDiscoverer().getParameterNames(method);
        for (int index = 0; index < method.getParameterCount(); index++) {
            variables.putIfAbsent("p" + index, index);
            variables.putIfAbsent("a" + index, index);
            if (names != null) {
                variables.put(names[index], index);
            }
        }
        beans = new BeanFactoryResolver(factory);
        expressions = Stream.of(sources).map(factory::resolveEmbeddedValue).map(KeyExpressions::parse).toList();
        ExpressionCheck check = new ExpressionCheck(method, variables, factory);
        for (SpelExpression expression : expressions) {
            check.visit(expression.getAST(), false);
            CheckedOperand.install(expression.getAST(), site);
        }
    }

    List<String> evaluate(Object[] arguments) {
        StandardEvaluationContext context = new StandardEvaluationContext() {
            @Override
            public Object lookupVariable(String name) {
                return arguments[variables.get(name)];
            }
        };
        context.setPropertyAccessors(accessors);
        context.setMethodResolvers(resolvers);
        context.setBeanResolver(beans);
        context.setTypeConverter(converter);
        List<Object> values = new ArrayList<>(expressions.size());
        expressions.forEach(expression -> values.add(expression.getValue(context)));
        return Keys.of(values);
    }

    private static SpelExpression parse(String source) {
        Assert.hasText(source, "the key is empty");
        try {
            return PARSER.parseRaw(source);
        } catch (ExpressionException wrong) {
            throw new IllegalArgumentException(wrong.getMessage() + ExpressionCheck.QUOTES, wrong);
        }
    }
}
