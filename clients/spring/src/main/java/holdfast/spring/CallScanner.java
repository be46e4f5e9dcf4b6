package holdfast.spring;

import holdfast.spring.Frame.Value;
import java.lang.classfile.Attributes;
import java.lang.classfile.CodeElement;
import java.lang.classfile.Instruction;
import java.lang.classfile.Label;
import java.lang.classfile.MethodModel;
import java.lang.classfile.Opcode;
import java.lang.classfile.TypeKind;
import java.lang.classfile.attribute.CodeAttribute;
import java.lang.classfile.instruction.ArrayStoreInstruction;
import java.lang.classfile.instruction.BranchInstruction;
import java.lang.classfile.instruction.ConstantInstruction;
import java.lang.classfile.instruction.FieldInstruction;
import java.lang.classfile.instruction.InvokeDynamicInstruction;
import java.lang.classfile.instruction.InvokeInstruction;
import java.lang.classfile.instruction.LabelTarget;
import java.lang.classfile.instruction.LineNumber;
import java.lang.classfile.instruction.LookupSwitchInstruction;
import java.lang.classfile.instruction.NewReferenceArrayInstruction;
import java.lang.classfile.instruction.ReturnInstruction;
import java.lang.classfile.instruction.SwitchCase;
import java.lang.classfile.instruction.TableSwitchInstruction;
import java.lang.constant.ConstantDescs;
import java.lang.constant.MethodTypeDesc;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * Follows the bean through the bytecode of one method, and reports each use of it. A call on an injected proxy has the
 * same instruction as one on {@code this}, so only the origin of the operand tells them apart.
 */
final class CallScanner {
    private final MethodModel method;
    private final CodeAttribute code;
    private final Uses uses;
    private final Map<Label, Frame> frames = new HashMap<>();
    /** Null at an instruction that no path has reached so far. */
    private Frame frame;
    private int line;
    private boolean hasLearned;
    private boolean returnsBean;

    /** A line of a method, which is printed as in a stack trace. */
    record Place(MethodModel method, int line) {
        @Override
        public String toString() {
            String file = ClassFiles.owner(method).findAttribute(Attributes.sourceFile()).filter(_ -> line > 0)
                    .map(each -> "(" + each.sourceFile() + ":" + line + ")").orElse("");
            return ClassFiles.name(ClassFiles.owner(method)).replace('/', '.') + "." + method.methodName() + file;
        }
    }

    /** The operands have one value for each slot, begin with the receiver, and contain the bean. */
    interface Uses {
        /** Returns whether the result may be the bean. */
        boolean call(Place place, InvokeInstruction call, List<Value> operands);

        void capture(Place place, InvokeDynamicInstruction call, List<Value> operands);

        void store(Place place, FieldInstruction field);

        void storeInArray(Place place);

        boolean mayHoldBean(FieldInstruction field);

        boolean isLockedName(String text);
    }

    private CallScanner(MethodModel method, Uses uses) {
        this.method = method;
        this.uses = uses;
        code = method.findAttribute(Attributes.code()).orElseThrow();
    }

    /** Returns whether the method may return the bean. It can report a use several times. */
    static boolean scan(MethodModel method, List<Value> parameters, Uses uses) {
        CallScanner scanner = new CallScanner(method, uses);
        // A loop can carry the bean back to an instruction that has already been scanned.
        do {
            scanner.hasLearned = false;
            scanner.frame = new Frame(parameters, scanner.code.maxLocals());
            scanner.scanOnce();
        } while (scanner.hasLearned);
        return scanner.returnsBean;
    }

    private void scanOnce() {
        int offset = 0;
        for (CodeElement element : code) {
            if (element instanceof LineNumber number) {
                line = number.line();
            } else if (element instanceof LabelTarget target) {
                arriveAt(target.label());
            } else if (element instanceof Instruction instruction) {
                if (frame != null) {
                    continueAtHandlers(offset);
                    run(instruction);
                    jump(instruction);
                }
                offset += instruction.sizeInBytes();
            }
        }
    }

    private void run(Instruction instruction) {
        switch (instruction) {
            case InvokeInstruction call -> {
                List<Value> operands = popOperands(call.typeSymbol(), call.opcode() != Opcode.INVOKESTATIC);
                pushResult(call.typeSymbol(), operands.contains(Value.BEAN) && uses.call(place(), call, operands));
            }
            case InvokeDynamicInstruction call -> capture(call);
            case FieldInstruction field -> access(field);
            case ArrayStoreInstruction store -> storeInArray(frame.pop(2 + store.typeKind().slotSize()));
            case NewReferenceArrayInstruction array -> {
                frame.pop(1);
                boolean isPlain = array.componentType().asSymbol().equals(ConstantDescs.CD_Object);
                frame.push(isPlain ? Value.OBJECT_ARRAY : Value.OTHER, 1);
            }
            case ConstantInstruction constant -> frame.push(valueOf(constant), constant.typeKind().slotSize());
            case ReturnInstruction exit -> returnsBean |= frame.pop(exit.typeKind().slotSize()).contains(Value.BEAN);
            default -> frame.run(instruction);
        }
    }

    private void capture(InvokeDynamicInstruction call) {
        List<Value> operands = popOperands(call.typeSymbol(), false);
        if (operands.contains(Value.BEAN)) {
            uses.capture(place(), call, operands);
        }
        pushResult(call.typeSymbol(), false);
    }

    private void access(FieldInstruction field) {
        Opcode opcode = field.opcode();
        int size = TypeKind.from(field.typeSymbol()).slotSize();
        boolean reads = opcode == Opcode.GETFIELD || opcode == Opcode.GETSTATIC;
        if (!reads && frame.pop(size).contains(Value.BEAN)) {
            uses.store(place(), field);
        }

        frame.pop(opcode == Opcode.GETFIELD || opcode == Opcode.PUTFIELD ? 1 : 0);
        if (reads) {
            frame.push(uses.mayHoldBean(field) ? Value.BEAN : Value.OTHER, size);
        }
    }

    private void storeInArray(List<Value> operands) {
        if (operands.getLast() == Value.BEAN && operands.getFirst() != Value.OBJECT_ARRAY) {
            uses.storeInArray(place());
        }
    }

    private Value valueOf(ConstantInstruction constant) {
        return constant.constantValue() instanceof String text && uses.isLockedName(text)
                ? Value.LOCKED_NAME : Value.OTHER;
    }

    private List<Value> popOperands(MethodTypeDesc type, boolean hasReceiver) {
        int slots = type.parameterList().stream().mapToInt(each -> TypeKind.from(each).slotSize()).sum();
        return frame.pop(slots + (hasReceiver ? 1 : 0));
    }

    private void pushResult(MethodTypeDesc type, boolean isBean) {
        frame.push(isBean ? Value.BEAN : Value.OTHER, TypeKind.from(type.returnType()).slotSize());
    }

    private void jump(Instruction instruction) {
        if (instruction instanceof BranchInstruction branch) {
            continueAt(branch.target(), frame);
        } else if (instruction instanceof TableSwitchInstruction table) {
            continueAt(table.cases(), table.defaultTarget());
        } else if (instruction instanceof LookupSwitchInstruction lookup) {
            continueAt(lookup.cases(), lookup.defaultTarget());
        }

        frame = switch (instruction.opcode()) {
            case GOTO, GOTO_W, TABLESWITCH, LOOKUPSWITCH, ATHROW -> null;
            default -> instruction instanceof ReturnInstruction ? null : frame;
        };
    }

    private void arriveAt(Label label) {
        if (frame != null) {
            continueAt(label, frame);
        }
        frame = frames.containsKey(label) ? frames.get(label).copy() : null;
    }

    private void continueAtHandlers(int offset) {
        code.exceptionHandlers().stream()
                .filter(each -> code.labelToBci(each.tryStart()) <= offset && offset < code.labelToBci(each.tryEnd()))
                .forEach(each -> continueAt(each.handler(), frame.afterThrow()));
    }

    private void continueAt(List<SwitchCase> cases, Label otherwise) {
        cases.forEach(each -> continueAt(each.target(), frame));
        continueAt(otherwise, frame);
    }

    private void continueAt(Label label, Frame arriving) {
        Frame known = frames.putIfAbsent(label, arriving.copy());
        hasLearned |= known == null || known.merge(arriving);
    }

    private Place place() {
        return new Place(method, line);
    }
}
