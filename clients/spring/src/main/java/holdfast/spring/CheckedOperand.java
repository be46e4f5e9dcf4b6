package holdfast.spring;

import java.util.Arrays;
import java.util.Collection;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.expression.TypedValue;
import org.springframework.expression.spel.ExpressionState;
import org.springframework.expression.spel.SpelNode;
import org.springframework.expression.spel.ast.OpPlus;
import org.springframework.expression.spel.ast.SpelNodeImpl;

/** An operand of {@code +} that fails instead of giving {@code orders:null} or {@code orders:Order@1b6d3586}. */
final class CheckedOperand extends SpelNodeImpl {
    private final CallSite site;

    private CheckedOperand(SpelNodeImpl operand, CallSite site) {
        super(operand.getStartPosition(), operand.getEndPosition(), operand);
        this.site = site;
    }

    /** Changes the parsed expression, because SpEL appends "null" without asking a converter. */
    static void install(SpelNode node, CallSite site) {
        for (int index = 0; index < node.getChildCount(); index++) {
            install(node.getChild(index), site);
        }
        if (node instanceof OpPlus) {
            SpelNodeImpl[] operands = (SpelNodeImpl[]) new DirectFieldAccessor(node).getPropertyValue("children");
            Arrays.setAll(operands, index -> new CheckedOperand(operands[index], site));
        }
    }

    @Override
    public TypedValue getValueInternal(ExpressionState state) {
        TypedValue operand = children[0].getValueInternal(state);
        Keys.checkPart(operand.getValue());
        if (operand.getValue() instanceof Collection) {
            site.refuse(Hazard.COLLECTION_IN_KEY);
        }
        return operand;
    }

    @Override
    public String toStringAST() {
        return children[0].toStringAST();
    }
}
