package holdfast.spring;

import java.util.Arrays;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.expression.TypedValue;
import org.springframework.expression.spel.ExpressionState;
import org.springframework.expression.spel.SpelNode;
import org.springframework.expression.spel.ast.OpPlus;
import org.springframework.expression.spel.ast.SpelNodeImpl;

/** An operand of {@code +} that fails instead of giving {@code orders:null} or {@code orders:Order@1b6d3586}. */
final class CheckedOperand extends SpelNodeImpl {
    private CheckedOperand(SpelNodeImpl operand) {
        super(operand.getStartPosition(), operand.getEndPosition(), operand);
    }

    /** Changes the parsed expression, because SpEL appends "null" without asking a converter. */
    static void install(SpelNode node) {
        for (int index = 0; index < node.getChildCount(); index++) {
            install(node.getChild(index));
        }
        if (node instanceof OpPlus) {
            SpelNodeImpl[] operands = (SpelNodeImpl[]) new DirectFieldAccessor(node).getPropertyValue("children");
            Arrays.setAll(operands, index -> new CheckedOperand(operands[index]));
        }
    }

    @Override
    public TypedValue getValueInternal(ExpressionState state) {
        TypedValue operand = children[0].getValueInternal(state);
        Keys.checkPart(operand.getValue());
        return operand;
    }

    @Override
    public String toStringAST() {
        return children[0].toStringAST();
    }
}
