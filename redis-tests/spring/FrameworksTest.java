package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.mockito.ArgumentMatchers.any;
import static org.mockito.Mockito.doReturn;
import static org.mockito.Mockito.verify;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Predicate;
import lombok.Data;
import lombok.EqualsAndHashCode;
import lombok.experimental.Accessors;
import lombok.extern.slf4j.Slf4j;
import org.aspectj.lang.JoinPoint;
import org.aspectj.lang.annotation.Aspect;
import org.aspectj.lang.annotation.Before;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.autoconfigure.aop.AopAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.integration.channel.DirectChannel;
import org.springframework.integration.config.EnableIntegration;
import org.springframework.integration.core.MessagingTemplate;
import org.springframework.integration.dsl.IntegrationFlow;
import org.springframework.messaging.MessageChannel;
import org.springframework.security.access.AccessDeniedException;
import org.springframework.security.access.prepost.PreAuthorize;
import org.springframework.security.authentication.TestingAuthenticationToken;
import org.springframework.security.config.annotation.method.configuration.EnableMethodSecurity;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.test.context.bean.override.mockito.MockitoSpyBean;
import org.springframework.test.util.AopTestUtils;

/** One application passes the same tests with the starter and without it, where the annotation has no effect. */
@SpringBootTest(classes = FrameworksTest.Application.class, webEnvironment = SpringBootTest.WebEnvironment.NONE,
        properties = {"spring.main.banner-mode=off", "logging.level.root=warn"})
abstract class FrameworksTest extends WithServer {
    private static final List<String> AUDITED = new CopyOnWriteArrayList<>();

    @MockitoSpyBean
    private OrderService orders;
    @Autowired
    private MessageChannel payments;

    @ImportAutoConfiguration(HoldfastAutoConfiguration.class)
    static class WithLocks extends FrameworksTest {
        @Override
        boolean takesLocks() {
            return true;
        }
    }

    static class WithoutLocks extends FrameworksTest {
        @Override
        boolean takesLocks() {
            return false;
        }
    }

    /** A payment returns whether its key was locked meanwhile. */
    public record Order(String key, Predicate<String> isLocked) {}

    @PreAuthorize("hasRole('ADMIN')")
    public static class Tools {
        @DistributedLock(key = "#order.key")
        public boolean wipe(Order order) {
            return order.isLocked().test(order.key());
        }
    }

    @Slf4j
    @Data
    @Accessors(chain = true)
    @EqualsAndHashCode(callSuper = false)
    @PreAuthorize("isAuthenticated()")
    public static class OrderService extends Tools {
        private String currency;

        @DistributedLock(key = "#order.key")
        public boolean pay(Order order) {
            log.debug("{} pays {} in {}", this, order, currency);
            return order.isLocked().test(order.key());
        }

        public void list() {}
    }

    @Aspect
    static class Audit {
        @Before("within(holdfast..*Service) && (execution(* pay(..)) || execution(* list()))")
        void record(JoinPoint call) {
            AUDITED.add(call.getTarget().getClass().getSimpleName() + "." + call.getSignature().getName());
        }
    }

    @Configuration(proxyBeanMethods = false)
    @EnableIntegration
    @EnableMethodSecurity
    @ImportAutoConfiguration(AopAutoConfiguration.class)
    @Import({OrderService.class, Audit.class})
    static class Application {
        @Bean
        MessageChannel payments() {
            return new DirectChannel();
        }

        @Bean
        IntegrationFlow flow(MessageChannel payments, OrderService orders) {
            return IntegrationFlow.from(payments).handle(orders, "pay").get();
        }
    }

    abstract boolean takesLocks();

    @BeforeEach
    void logInAsGuest() {
        logIn("ROLE_GUEST");
        AUDITED.clear();
    }

    @Test
    void aspectSeesEachMethodAndTheClassOfTheBean() {
        assertThat(orders.pay(order())).isEqualTo(takesLocks());
        orders.list();
        assertThat(AUDITED).containsExactly("OrderService.pay", "OrderService.list");
    }

    @Test
    void methodOfTheBaseClassKeepsItsCheckOfAccess() {
        assertThatThrownBy(() -> orders.wipe(order())).isInstanceOf(AccessDeniedException.class);
        logIn("ROLE_ADMIN");
        assertThat(orders.wipe(order())).isEqualTo(takesLocks());
    }

    @Test
    void integrationFlowFindsTheMethod() {
        assertThat(new MessagingTemplate().convertSendAndReceive(payments, order(), Boolean.class))
                .isEqualTo(takesLocks());
    }

    @Test
    void spyAcceptsMatchers() {
        orders.pay(order());
        verify(orders).pay(any());

        doReturn(true).when(AopTestUtils.<OrderService>getUltimateTargetObject(orders)).pay(any());
        assertThat(orders.pay(new Order(key, _ -> false))).isTrue();
    }

    @Test
    void setterOfLombokReturnsTheProxy() {
        assertThat(orders.setCurrency("EUR").pay(order())).isEqualTo(takesLocks());
    }

    private Order order() {
        return new Order(key, this::isLocked);
    }

    private static void logIn(String role) {
        SecurityContextHolder.getContext().setAuthentication(new TestingAuthenticationToken("user", "", role));
    }
}
