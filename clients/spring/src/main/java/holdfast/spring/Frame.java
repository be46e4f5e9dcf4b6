package holdfast.spring;

import java.lang.classfile.Instruction;
import java.lang.classfile.Opcode;
import java.lang.classfile.instruction.ArrayLoadInstruction;
import java.lang.classfile.instruction.ConvertInstruction;
import java.lang.classfile.instruction.LoadInstruction;
import java.lang.classfile.instruction.NewMultiArrayInstruction;
import java.lang.classfile.instruction.OperatorInstruction;
import java.lang.classfile.instruction.StackInstruction;
import java.lang.classfile.instruction.StoreInstruction;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/** What the local variables and the operand stack of a method may hold at one instruction, for each slot. */
final class Frame {
    private final List<Value> locals;
    private final List<Value> stack;

    /** Where two paths meet, the later constant wins. */
    enum Value {
        /** A new {@code Object[]}, such as that for the arguments of a log line. */
        OBJECT_ARRAY,
        OTHER,
        /** A string constant with the name of a locked method. */
        LOCKED_NAME,
        /** The bean itself, as opposed to its proxy. */
        BEAN
    }

    Frame(List<Value> parameters, int size) {
        this(parameters, List.of());
        locals.addAll(Collections.nCopies(size - parameters.size(), Value.OTHER));
    }

    private Frame(List<Value> locals, List<Value> stack) {
        this.locals = new ArrayList<>(locals);
        this.stack = new ArrayList<>(stack);
    }

    Frame copy() {
        return new Frame(locals, stack);
    }

    /** The frame with which an exception handler begins. */
    Frame afterThrow() {
        return new Frame(locals, List.of(Value.OTHER));
    }

    /** Adds what another path to the same instruction brings, and returns whether any of that was new. */
    boolean merge(Frame other) {
        return merge(locals, other.locals) | merge(stack, other.stack);
    }

    void push(Value value, int slots) {
        stack.addAll(Collections.nCopies(slots, value));
    }

    List<Value> pop(int slots) {
        List<Value> popped = List.copyOf(top(slots));
        top(slots).clear();
        return popped;
    }

    /** Runs an instruction that only moves values within the frame, or computes one that cannot be the bean. */
    void run(Instruction instruction) {
        switch (instruction) {
            case LoadInstruction load -> push(locals.get(load.slot()), load.typeKind().slotSize());
            case StoreInstruction store -> locals.set(store.slot(), pop(store.typeKind().slotSize()).getFirst());
            case StackInstruction move -> rearrange(move.opcode());
            case ArrayLoadInstruction load -> replace(2, load.typeKind().slotSize());
            case ConvertInstruction convert -> replace(convert.fromType().slotSize(), convert.toType().slotSize());
            case NewMultiArrayInstruction array -> replace(array.dimensions(), 1);
            case OperatorInstruction operator -> compute(operator.opcode(), operator.typeKind().slotSize());
            default -> runByOpcode(instruction.opcode());
        }
    }

    private void runByOpcode(Opcode opcode) {
        switch (opcode) {
            case NOP, CHECKCAST, IINC, IINC_W, GOTO, GOTO_W -> replace(0, 0);
            case NEW -> replace(0, 1);
            case NEWARRAY, INSTANCEOF -> replace(1, 1);
            case IFEQ, IFNE, IFLT, IFGE, IFGT, IFLE, IFNULL, IFNONNULL, TABLESWITCH, LOOKUPSWITCH, MONITORENTER,
                    MONITOREXIT, ATHROW -> replace(1, 0);
            case IF_ICMPEQ, IF_ICMPNE, IF_ICMPLT, IF_ICMPGE, IF_ICMPGT, IF_ICMPLE, IF_ACMPEQ, IF_ACMPNE ->
                    replace(2, 0);
            default -> throw new IllegalArgumentException("the instruction " + opcode + " is not supported");
        }
    }

    private void compute(Opcode opcode, int size) {
        switch (opcode) {
            case ARRAYLENGTH, INEG, LNEG, FNEG, DNEG -> replace(size, size);
            case ISHL, LSHL, ISHR, LSHR, IUSHR, LUSHR -> replace(size + 1, size);
            case LCMP, FCMPL, FCMPG, DCMPL, DCMPG -> replace(2 * size, 1);
            default -> replace(2 * size, size);
        }
    }

    private void rearrange(Opcode opcode) {
        switch (opcode) {
            case POP -> pop(1);
            case POP2 -> pop(2);
            case SWAP -> Collections.reverse(top(2));
            default -> {
                // The order is DUP, DUP_X1, DUP_X2, DUP2, DUP2_X1, DUP2_X2.
                int index = opcode.bytecode() - Opcode.DUP.bytecode();
                int copied = 1 + index / 3;
                stack.addAll(stack.size() - copied - index % 3, List.copyOf(top(copied)));
            }
        }
    }

    private void replace(int taken, int given) {
        pop(taken);
        push(Value.OTHER, given);
    }

    private List<Value> top(int slots) {
        return stack.subList(stack.size() - slots, stack.size());
    }

    private static boolean merge(List<Value> known, List<Value> other) {
        boolean hasChanged = false;
        for (int at = 0; at < known.size(); at++) {
            if (other.get(at).compareTo(known.get(at)) > 0) {
                known.set(at, other.get(at));
                hasChanged = true;
            }
        }
        return hasChanged;
    }
}
