package holdfast.spring;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.core.KotlinDetector;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.expression.ExpressionException;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.interceptor.BeanFactoryTransactionAttributeSourceAdvisor;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAttributeSource;
import org.springframework.util.Assert;

/** A method with {@link DistributedLock}. The constructor refuses what the lock cannot guard. */
final class LockedMethod {
    private static final Set<Propagation> JOINING =
            Set.of(Propagation.REQUIRED, Propagation.MANDATORY, Propagation.NESTED);

    private final Method method;
    private final Class<?> type;
    private final ConfigurableListableBeanFactory beans;
    private final LockRunner runner;
    private final DistributedLock lock;
    private final boolean returnsFuture;
    private final KeyExpressions keys;
    private final LockPolicy policy;

    LockedMethod(Method method, Class<?> type, ConfigurableListableBeanFactory beans) {
        this.method = method;
        this.type = type;
        this.beans = beans;
        this.runner = beans.getBean(LockRunner.class);
        this.lock = AnnotatedElementUtils.findMergedAnnotation(method, DistributedLock.class);
        this.returnsFuture = Set.of(CompletableFuture.class, CompletionStage.class).contains(method.getReturnType());
        try {
            checkSignature();
            CallSite site = new CallSite(type.getName() + "." + method.getName(), runner.properties);
            keys = new KeyExpressions(method, lock.key(), beans, site);
            policy = readPolicy(site);
        } catch (RuntimeException wrong) {
            throw new IllegalStateException(describe(wrong), wrong);
        }
    }

    void checkTable() {
        try {
            if (lock.fenced()) {
                policy.database().table.probe(policy.site());
            }
        } catch (IllegalStateException missing) {
            throw new IllegalStateException(describe(missing), missing);
        }
    }

    @SuppressWarnings("unchecked")
    Object invoke(MethodInvocation call) throws Throwable {
        List<String> wanted;
        try {
            wanted = keys.evaluate(call.getArguments());
        } catch (IllegalArgumentException | ExpressionException wrong) {
            throw new IllegalArgumentException(describe(wrong), wrong);
        }
        if (returnsFuture) {
            return runner.runAsync(wanted, policy, () -> (CompletionStage<Object>) call.proceed());
        }
        Object skipped = method.getReturnType() == Optional.class ? Optional.empty() : null;
        return runner.run(wanted, policy, call::proceed, skipped);
    }

    private void checkSignature() {
        Class<?> result = method.getReturnType();
        Assert.isTrue((method.getModifiers() & (Modifier.PRIVATE | Modifier.STATIC | Modifier.FINAL)) == 0,
                "Spring cannot intercept a private, static or final method");
        Assert.isTrue(!KotlinDetector.isSuspendingFunction(method), "it cannot guard a suspending function");
        Assert.isTrue(returnsFuture || !Results.isUnfinished(result), "the work of a " + result.getSimpleName()
                + " would go on after the release; return a plain value or a CompletableFuture");
        Assert.isTrue(lock.onBusy() == OnBusy.THROW || result == void.class || !result.isPrimitive(),
                "a skipped call has no " + result + " to return; use void, Optional or another class");
    }

    private LockPolicy readPolicy(CallSite site) {
        LockPolicy.Builder read =
                runner.policy(lock.name().isEmpty() ? type.getSimpleName() + "." + method.getName() : lock.name());
        if (lock.limit() != 0) {
            read.limit(lock.limit());
        } else if (lock.shared()) {
            read.holders = LockPolicy.READERS;
        }
        read.ttl = Objects.requireNonNullElse(duration("ttl", lock.ttl()), read.ttl);
        read.waitFor = duration("waitFor", lock.waitFor());
        read.holdAtLeast = duration("holdAtLeast", lock.holdAtLeast());
        read.holdAtMost = duration("holdAtMost", lock.holdAtMost());
        if (read.holdAtLeast != null && AnnotatedElementUtils.hasAnnotation(method, Scheduled.class)) {
            Assert.isTrue(lock.onBusy() == OnBusy.SKIP || read.waitFor != null,
                    "each instance would wait and then run the job; add onBusy = SKIP");
        }
        readTransaction(read);
        return read.build(site, lock.onBusy(), returnsFuture);
    }

    private void readTransaction(LockPolicy.Builder read) {
        TransactionAttribute transaction = beans.getBeanProvider(TransactionAttributeSource.class).stream()
                .map(source -> source.getTransactionAttribute(method, type))
                .filter(Objects::nonNull).findFirst().orElse(null);
        if (transaction == null) {
            Assert.isTrue(!lock.fenced(), "a fence guards only transactions; add @Transactional,"
                    + " with propagation = NOT_SUPPORTED if the method begins them itself");
            return;
        }
        Propagation propagation = Propagation.values()[transaction.getPropagationBehavior()];
        boolean joins = JOINING.contains(propagation);
        read.joinsTransaction = joins || transactionBeginsFirst();
        read.isOneTransaction = (joins || propagation == Propagation.REQUIRES_NEW) && staysInThread();
        if (lock.fenced()) {
            Assert.isTrue(staysInThread(), "a fence cannot follow the work of a future to another thread; use @Async");
            Assert.isTrue(!transaction.isReadOnly(), "a read-only transaction has no writes to fence");
            Assert.isTrue(propagation != Propagation.SUPPORTS, "with SUPPORTS, there may be no transaction to fence");
            read.database = runner.database(Objects.toString(transaction.getQualifier(), ""));
        }
    }

    /** An application can order that with {@code @EnableTransactionManagement}. A tie counts, to be safe. */
    private boolean transactionBeginsFirst() {
        return beans.getBeanProvider(BeanFactoryTransactionAttributeSourceAdvisor.class).stream()
                .anyMatch(advisor -> advisor.getOrder() <= runner.properties.order());
    }

    /** With {@code @Async}, Spring changes the thread before the lock, and the future only wraps the result. */
    private boolean staysInThread() {
        return !returnsFuture || AnnotatedElementUtils.hasAnnotation(method, Async.class)
                || AnnotatedElementUtils.hasAnnotation(type, Async.class);
    }

    /** Null for the empty text. */
    private Duration duration(String attribute, String source) {
        if (source.isEmpty()) {
            return null;
        }
        String text = beans.resolveEmbeddedValue(source);
        Assert.isTrue(!text.matches("0*[1-9]\\d*"), attribute + " needs a unit, as in " + text + "s");
        Duration duration = DurationStyle.detectAndParse(text);
        Assert.isTrue(!duration.isNegative(), attribute + " is negative");
        return duration;
    }

    private String describe(RuntimeException problem) {
        return "@DistributedLock on " + type.getName() + "." + method.getName() + ": " + problem.getMessage();
    }
}
