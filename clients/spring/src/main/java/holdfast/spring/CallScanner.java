package holdfast.spring;

import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.springframework.asm.AnnotationVisitor;
import org.springframework.asm.ConstantDynamic;
import org.springframework.asm.Handle;
import org.springframework.asm.Label;
import org.springframework.asm.MethodVisitor;
import org.springframework.asm.Opcodes;
import org.springframework.asm.SpringAsmInfo;
import org.springframework.asm.Type;

/**
 * Finds the calls on {@code this} in the bytecode of one method. A call on an injected proxy has the same instruction,
 * so it follows {@code this} through the operand stack.
 */
final class CallScanner extends MethodVisitor {
    /** The library's classes, Redisson's {@code RLock}, ShedLock's annotation, an application's own helper. */
    private static final Pattern LOCK_TYPE = Pattern.compile("holdfast/lock/.*|.*Lock(?!.*Exception)[^/]*");
    /** Their methods take no distributed lock around a callback. */
    private static final Pattern PLAIN_TYPE = Pattern.compile("(java|kotlin|org/springframework)/.*");

    final List<Call> calls = new ArrayList<>();
    /** Whether the method may take a lock in another way than with {@link DistributedLock}. */
    boolean mentionsLock;
    boolean isAnnotated;

    private final String beanType;
    private final Map<Integer, Operand> locals = new HashMap<>();
    private final Map<Label, List<Operand>> stackAtLabel = new HashMap<>();
    /** One entry for each slot. Null after an instruction that never continues with the next one. */
    private List<Operand> stack = new ArrayList<>();

    /** {@code signature} is a name and a descriptor. An uncertain call may have a lock, or another receiver. */
    record Call(String owner, String signature, boolean isVirtual, boolean isCertain) {}

    /** {@code callback} is the call that a lambda or a method reference will make. */
    private record Operand(boolean mayBeThis, boolean isThis, Call callback) {
        static final Operand THIS = new Operand(true, true, null);
        static final Operand MAYBE_THIS = new Operand(true, false, null);
        static final Operand OTHER = new Operand(false, false, null);

        Operand or(Operand other) {
            return equals(other) ? this : new Operand(mayBeThis || other.mayBeThis, false, null);
        }
    }

    /** Without {@code startsWithBean}, the method reaches the bean only as the outer instance of an inner class. */
    CallScanner(String beanType, boolean startsWithBean) {
        super(SpringAsmInfo.ASM_VERSION);
        this.beanType = beanType;
        locals.put(0, startsWithBean ? Operand.THIS : Operand.OTHER);
    }

    @Override
    public AnnotationVisitor visitAnnotation(String descriptor, boolean isVisible) {
        isAnnotated |= isVisible;
        mentionsLock |= LOCK_TYPE.matcher(Type.getType(descriptor).getInternalName()).matches();
        return null;
    }

    @Override
    public void visitMethodInsn(int opcode, String owner, String name, String descriptor, boolean isInterface) {
        List<Operand> operands = invoke(descriptor, opcode != Opcodes.INVOKESTATIC);
        if (!operands.isEmpty() && operands.getFirst().mayBeThis) {
            boolean isVirtual = opcode == Opcodes.INVOKEVIRTUAL || opcode == Opcodes.INVOKEINTERFACE;
            calls.add(new Call(owner, name + descriptor, isVirtual, operands.getFirst().isThis));
        } else {
            mentionsLock |= LOCK_TYPE.matcher(owner).matches() && !owner.equals(beanType);
        }

        if (PLAIN_TYPE.matcher(owner).matches()) {
            operands.stream().filter(each -> each.callback != null).forEach(each -> calls.add(each.callback));
        }
    }

    @Override
    public void visitInvokeDynamicInsn(String name, String descriptor, Handle factory, Object... arguments) {
        List<Operand> captured = invoke(descriptor, false);
        if (factory.getOwner().equals("java/lang/invoke/LambdaMetafactory") && !captured.isEmpty()
                && captured.getFirst().mayBeThis && arguments[1] instanceof Handle body) {
            String signature = body.getName() + body.getDesc();
            boolean isVirtual = body.getTag() == Opcodes.H_INVOKEVIRTUAL || body.getTag() == Opcodes.H_INVOKEINTERFACE;

            // The call becomes certain only when the callback is passed to a method that takes no lock.
            calls.add(new Call(body.getOwner(), signature, isVirtual, false));
            Call callback = new Call(body.getOwner(), signature, isVirtual, captured.getFirst().isThis);
            stack.set(stack.size() - 1, new Operand(false, false, callback));
        }
    }

    @Override
    public void visitVarInsn(int opcode, int slot) {
        switch (opcode) {
            case Opcodes.ALOAD -> stack.add(locals.getOrDefault(slot, Operand.OTHER));
            // Another path may store something else in the variable.
            case Opcodes.ASTORE -> locals.put(slot, pop(1).getFirst().or(Operand.OTHER));
            default -> resize(StackEffects.of(opcode));
        }
    }

    @Override
    public void visitFieldInsn(int opcode, String owner, String name, String descriptor) {
        Type type = Type.getType(descriptor);
        pop(opcode == Opcodes.GETFIELD || opcode == Opcodes.PUTFIELD ? 1 : 0);
        if (opcode == Opcodes.GETFIELD && name.startsWith("this$") && type.getInternalName().equals(beanType)) {
            stack.add(Operand.MAYBE_THIS);
        } else {
            resize(opcode == Opcodes.GETFIELD || opcode == Opcodes.GETSTATIC ? type.getSize() : -type.getSize());
        }
    }

    @Override
    public void visitInsn(int opcode) {
        if (opcode >= Opcodes.DUP && opcode <= Opcodes.DUP2_X2) {
            int copied = 1 + (opcode - Opcodes.DUP) / 3;
            int skipped = (opcode - Opcodes.DUP) % 3;
            stack.addAll(stack.size() - copied - skipped, List.copyOf(top(copied)));
        } else if (opcode == Opcodes.SWAP) {
            Collections.reverse(top(2));
        } else if (opcode >= Opcodes.IRETURN && opcode <= Opcodes.RETURN || opcode == Opcodes.ATHROW) {
            stack = null;
        } else {
            resize(StackEffects.of(opcode));
        }
    }

    @Override
    public void visitIntInsn(int opcode, int operand) {
        resize(StackEffects.of(opcode));
    }

    @Override
    public void visitLdcInsn(Object value) {
        resize(switch (value) {
            case ConstantDynamic computed -> computed.getSize();
            case Long _, Double _ -> 2;
            default -> 1;
        });
    }

    @Override
    public void visitTypeInsn(int opcode, String type) {
        if (opcode != Opcodes.CHECKCAST) {
            pop(opcode == Opcodes.NEW ? 0 : 1);
            resize(1);
        }
    }

    @Override
    public void visitMultiANewArrayInsn(String descriptor, int dimensions) {
        resize(1 - dimensions);
    }

    @Override
    public void visitJumpInsn(int opcode, Label target) {
        resize(StackEffects.of(opcode));
        continueAt(target);
        if (opcode == Opcodes.GOTO) {
            stack = null;
        }
    }

    @Override
    public void visitTableSwitchInsn(int min, int max, Label otherwise, Label... cases) {
        visitLookupSwitchInsn(otherwise, null, cases);
    }

    @Override
    public void visitLookupSwitchInsn(Label otherwise, int[] keys, Label[] cases) {
        pop(1);
        List.of(cases).forEach(this::continueAt);
        continueAt(otherwise);
        stack = null;
    }

    @Override
    public void visitTryCatchBlock(Label start, Label end, Label handler, String type) {
        stackAtLabel.put(handler, List.of(Operand.OTHER));
    }

    /** A label that only a later jump reaches begins a loop, where compilers leave the stack empty. */
    @Override
    public void visitLabel(Label label) {
        if (stack != null) {
            continueAt(label);
        }
        stack = new ArrayList<>(stackAtLabel.getOrDefault(label, List.of()));
    }

    private void continueAt(Label label) {
        List<Operand> merged = new ArrayList<>(stack);
        List<Operand> other = stackAtLabel.getOrDefault(label, stack);
        for (int at = 0; at < Math.min(merged.size(), other.size()); at++) {
            merged.set(at, merged.get(at).or(other.get(at)));
        }
        stackAtLabel.put(label, merged);
    }

    /** Replaces the operands of a call with its result, and returns them. */
    private List<Operand> invoke(String descriptor, boolean hasReceiver) {
        int sizes = Type.getArgumentsAndReturnSizes(descriptor);
        List<Operand> operands = pop((sizes >> 2) - (hasReceiver ? 0 : 1));
        resize(sizes & 3);
        return operands;
    }

    private void resize(int slots) {
        pop(Math.max(0, -slots));
        stack.addAll(Collections.nCopies(Math.max(0, slots), Operand.OTHER));
    }

    private List<Operand> pop(int slots) {
        List<Operand> popped = List.copyOf(top(slots));
        top(slots).clear();
        return popped;
    }

    private List<Operand> top(int slots) {
        return stack.subList(stack.size() - slots, stack.size());
    }
}
