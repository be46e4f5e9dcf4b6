package holdfast.spring;

import holdfast.lock.LockClient;
import holdfast.lock.LockException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.annotation.BeanFactoryAnnotationUtils;
import org.springframework.transaction.PlatformTransactionManager;

/** Runs work in a {@link Section}, and decides what its caller gets. */
final class LockRunner {
    final CallProperties properties;

    private final LockClient client;
    private final Duration ttl;
    private final BeanFactory beans;
    private final Map<String, FencedDatabase> databases = new ConcurrentHashMap<>();
    private final Map<Class<?>, CallSite> blocks = new ConcurrentHashMap<>();

    interface Work<T, E extends Throwable> {
        T run() throws E;
    }

    LockRunner(LockClient client, Duration ttl, CallProperties properties, BeanFactory beans) {
        this.client = client;
        this.ttl = ttl;
        this.properties = properties;
        this.beans = beans;
    }

    LockPolicy.Builder policy(String name) {
        return new LockPolicy.Builder(name, ttl, properties.waitFor());
    }

    /** The call site of a template. Each lambda in the source has a class of its own. */
    CallSite siteOf(Object work) {
        return blocks.computeIfAbsent(work.getClass(),
                type -> new CallSite("a LockTemplate call in " + type.getName().split("\\$\\$")[0], properties));
    }

    /** The database of a transaction manager. The empty qualifier means the primary one. */
    FencedDatabase database(String qualifier) {
        // Not computeIfAbsent: the lookup can create beans that take locks.
        if (!databases.containsKey(qualifier)) {
            Class<PlatformTransactionManager> type = PlatformTransactionManager.class;
            PlatformTransactionManager manager = qualifier.isEmpty()
                    ? beans.getBean(type)
                    : BeanFactoryAnnotationUtils.qualifiedBeanOfType(beans, type, qualifier);
            databases.putIfAbsent(qualifier, new FencedDatabase(manager));
        }
        return databases.get(qualifier);
    }

    <T, E extends Throwable> T run(List<String> keys, LockPolicy policy, Work<T, E> work, T skipped) throws E {
        Section section = Section.enter(client, keys, policy);
        if (section == null) {
            return skipped;
        }
        T result = perform(section, work);
        if (result instanceof CompletionStage<?> undeclared) {
            undeclared.whenComplete((value, error) -> section.releaseAsync());
        } else {
            section.release(!policy.isOneTransaction());
        }
        return result;
    }

    /** The result completes after the release. To cancel it ends neither the work nor the lock. */
    <T, E extends Throwable> CompletableFuture<T> runAsync(
            List<String> keys, LockPolicy policy, Work<CompletionStage<T>, E> work) throws E {
        Section section;
        try {
            section = Section.enter(client, keys, policy);
        } catch (LockException refused) {
            return CompletableFuture.failedFuture(refused);
        }
        if (section == null) {
            return CompletableFuture.completedFuture(null);
        }
        CompletionStage<T> stage =
                Objects.requireNonNullElse(perform(section, work), CompletableFuture.completedFuture(null));
        CompletableFuture<T> result = new CompletableFuture<>();
        stage.whenComplete((value, error) -> section.releaseAsync().whenComplete((_, lost) -> {
            if (error != null) {
                result.completeExceptionally(error);
            } else if (lost != null && !policy.isOneTransaction()) {
                result.completeExceptionally(lost);
            } else {
                result.complete(value);
            }
        }));
        return result;
    }

    /** Leaves the section after the work, and releases it only if the work has failed. */
    private static <T, E extends Throwable> T perform(Section section, Work<T, E> work) throws E {
        boolean hasFailed = true;
        try {
            section.prepare();
            T result = work.run();
            hasFailed = false;
            return result;
        } finally {
            section.leave();
            if (hasFailed) {
                section.release(false);
            }
        }
    }
}
