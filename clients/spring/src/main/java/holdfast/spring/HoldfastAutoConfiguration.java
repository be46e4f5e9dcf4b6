package holdfast.spring;

import holdfast.lock.LockClient;
import holdfast.lock.LockException;
import holdfast.lock.LockListener;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.time.Duration;
import net.javacrumbs.shedlock.core.LockProvider;
import org.aopalliance.aop.Advice;
import org.apache.commons.logging.LogFactory;
import org.springframework.aop.Advisor;
import org.springframework.aop.config.AopConfigUtils;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.annotation.AnnotationMatchingPointcut;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.health.autoconfigure.contributor.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.boot.ssl.SslManagerBundle;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.context.annotation.Role;
import org.springframework.core.Ordered;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;
import org.springframework.util.Assert;
import org.springframework.util.StringUtils;

/** Creates the client, the template and the advice of {@link DistributedLock}, and adapters for what is installed. */
// Among advisors of the same order, the one that is defined last is the innermost.
@AutoConfiguration(afterName = "org.springframework.boot.transaction.autoconfigure.TransactionAutoConfiguration")
@EnableConfigurationProperties(HoldfastProperties.class)
@Import(HoldfastAutoConfiguration.Proxies.class)
public class HoldfastAutoConfiguration {
    static final String RUNNER = "holdfastLockRunner";

    @Bean
    @ConditionalOnMissingBean
    LockClient holdfastLockClient(
            HoldfastProperties properties, ObjectProvider<SslBundles> bundles, ObjectProvider<LockListener> listeners) {
        Assert.state(StringUtils.hasText(properties.url()), "set holdfast.url, for example to redis://127.0.0.1:6379");
        LockClient.Builder client =
                LockClient.builder(properties.url()).timeout(properties.timeout()).keyPrefix(properties.keyPrefix());
        if (StringUtils.hasLength(properties.password())) {
            if (properties.username().equals("default")) {
                client.password(properties.password());
            } else {
                client.login(properties.username(), properties.password());
            }
        }
        if (StringUtils.hasText(properties.ssl().bundle())) {
            SslManagerBundle managers = bundles.getObject().getBundle(properties.ssl().bundle()).getManagers();
            client.ssl(managers.getKeyManagerFactory(), managers.getTrustManagerFactory());
        }
        listeners.orderedStream().forEach(client::listener);
        return connected(client.build());
    }

    @Bean(RUNNER)
    LockRunner holdfastLockRunner(
            LockClient client, HoldfastProperties properties, Environment environment, BeanFactory beans) {
        return new LockRunner(client, properties.ttl(), CallProperties.of(environment), beans);
    }

    @Bean
    LockTemplate holdfastLockTemplate(LockRunner runner) {
        return new LockTemplate(runner);
    }

    @Bean
    EarlyReleases holdfastEarlyReleases(Environment environment) {
        return new EarlyReleases(CallProperties.of(environment));
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static LockInterceptor holdfastLockInterceptor(ConfigurableListableBeanFactory beans) {
        return new LockInterceptor(beans);
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static Advisor holdfastLockAdvisor(LockInterceptor interceptor, Environment environment) {
        return advisor(interceptor, CallProperties.of(environment).order());
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static Advisor holdfastBodyAdvisor() {
        return advisor(new BodyInterceptor(), Ordered.LOWEST_PRECEDENCE);
    }

    @Bean
    static BeanCheck holdfastBeanCheck() {
        return new BeanCheck();
    }

    @Bean
    static AotSearch holdfastAotSearch() {
        return new AotSearch();
    }

    @Bean
    static CommitGuard.Installer holdfastCommitGuards() {
        return new CommitGuard.Installer();
    }

    @Bean
    static ClientShutdown holdfastClientShutdown(ConfigurableListableBeanFactory beans) {
        return new ClientShutdown(beans);
    }

    private static Advisor advisor(Advice advice, int order) {
        DefaultPointcutAdvisor advisor =
                new DefaultPointcutAdvisor(new AnnotationMatchingPointcut(null, DistributedLock.class, true), advice);
        advisor.setOrder(order);
        return advisor;
    }

    /** The first connection loads many classes, for which a call with a short wait has no time. */
    private static LockClient connected(LockClient client) {
        try {
            client.ping(Duration.ofSeconds(10));
        } catch (LockException failed) {
            LogFactory.getLog(HoldfastAutoConfiguration.class).warn("Cannot use holdfast: " + failed.getMessage());
        }
        return client;
    }

    /** The annotation must also work with {@code spring.aop.auto=false}. */
    static class Proxies implements ImportBeanDefinitionRegistrar {
        @Override
        public void registerBeanDefinitions(AnnotationMetadata metadata, BeanDefinitionRegistry registry) {
            AopConfigUtils.registerAutoProxyCreatorIfNecessary(registry);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = {"org.springframework.web.servlet.DispatcherServlet", "jakarta.servlet.Servlet"})
    static class WebMvc {
        @Bean
        BusyResolver holdfastBusyResolver() {
            return new BusyResolver();
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(HealthIndicator.class)
    static class Actuator {
        @Bean
        @ConditionalOnEnabledHealthIndicator("holdfast")
        @ConditionalOnMissingBean(name = "holdfastHealthIndicator")
        HealthIndicator holdfastHealthIndicator(LockClient client, HoldfastProperties properties) {
            return () -> {
                try {
                    return Health.up().withDetail("node", client.ping(properties.timeout())).build();
                } catch (LockException failed) {
                    return Health.down().withException(failed).build();
                }
            };
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(MeterBinder.class)
    static class Micrometer {
        @Bean
        LockMeters holdfastLockMeters() {
            return new LockMeters();
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(LockProvider.class)
    static class ShedLock {
        @Bean
        @ConditionalOnMissingBean(LockProvider.class)
        HoldfastLockProvider holdfastLockProvider(LockClient client, HoldfastProperties properties) {
            return new HoldfastLockProvider(client, properties.ttl());
        }
    }
}
