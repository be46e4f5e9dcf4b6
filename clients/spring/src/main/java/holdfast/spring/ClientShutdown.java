package holdfast.spring;

import holdfast.lock.LockClient;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Executor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.config.DestructionAwareBeanPostProcessor;
import org.springframework.context.ApplicationListener;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.transaction.PlatformTransactionManager;

/** Drains each {@link LockClient} bean: after the executors and schedulers have ended, and before the databases. */
final class ClientShutdown implements DestructionAwareBeanPostProcessor, ApplicationListener<ContextClosedEvent> {
    private final ConfigurableListableBeanFactory beans;
    /** Stays zero if the start fails. */
    private Duration limit = Duration.ZERO;

    ClientShutdown(ConfigurableListableBeanFactory beans) {
        this.beans = beans;
    }

    /** An executor awaits its tasks when it is destroyed, and Spring destroys a bean after those that depend on it. */
    @Override
    public void onApplicationEvent(ContextClosedEvent event) {
        limit = beans.getBean(HoldfastProperties.class).drainTimeout();
        for (String client : names(LockClient.class)) {
            names(Executor.class).forEach(executor -> beans.registerDependentBean(client, executor));
            names(TaskScheduler.class).forEach(scheduler -> beans.registerDependentBean(client, scheduler));
            names(PlatformTransactionManager.class).forEach(manager -> beans.registerDependentBean(manager, client));
        }
    }

    @Override
    public boolean supportsAsyncExecution() {
        return false;
    }

    @Override
    public boolean requiresDestruction(Object bean) {
        return bean instanceof LockClient;
    }

    @Override
    public void postProcessBeforeDestruction(Object bean, String name) {
        ((LockClient) bean).drain(limit);
    }

    private List<String> names(Class<?> type) {
        return List.of(beans.getBeanNamesForType(type, false, false));
    }
}
