package holdfast.spring;

import holdfast.lock.LockClient;
import holdfast.lock.LockException;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnExpression;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** The health indicator, with the types of Boot 4. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(name = "org.springframework.boot.health.contributor.HealthIndicator")
@ConditionalOnExpression(HoldfastAutoConfiguration.HEALTH_IS_ENABLED)
class Boot4Health {
    @Bean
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
