package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.mockito.Mockito.mock;
import static org.mockito.Mockito.spy;
import static org.mockito.Mockito.verify;

import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.aopalliance.intercept.MethodInterceptor;
import org.aspectj.lang.ProceedingJoinPoint;
import org.aspectj.lang.annotation.Around;
import org.aspectj.lang.annotation.Aspect;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Lookup;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Scope;
import org.springframework.context.annotation.ScopedProxyMode;
import org.springframework.context.event.EventListener;
import org.springframework.core.PriorityOrdered;
import org.springframework.dao.annotation.PersistenceExceptionTranslationPostProcessor;
import org.springframework.stereotype.Service;
import org.springframework.util.ReflectionUtils;

/** Which beans get a generated subclass, what the start says about the others, and whom a subclass could disturb. */
@ExtendWith(OutputCaptureExtension.class)
class GuardedBeansTest extends WithServer {
    private static final String WARNING = "Check the lock of";

    static class Shop {
        @DistributedLock(key = "#key", waitFor = "0")
        public String sell(String key) {
            return CurrentLock.hold().keys().getFirst();
        }

        public String checkOut(String key) {
            return sell(key);
        }
    }

    /** Its post-processor is not static, so Spring creates the shop before the proxies exist. */
    @Configuration
    static class Early {
        @Autowired
        Shop shop;

        @Bean
        PersistenceExceptionTranslationPostProcessor translation() {
            return new PersistenceExceptionTranslationPostProcessor();
        }
    }

    static class Factory {
        @Bean
        Shop shop() {
            return new Shop();
        }
    }

    @Configuration
    static class Configured extends Shop {
        @Bean
        String text() {
            return "";
        }
    }

    abstract static class LooksUp extends Shop {
        @Lookup
        abstract LockTemplate locks();
    }

    static class Generic<T> extends Shop {
        final Object argument = ((ParameterizedType) getClass().getGenericSuperclass()).getActualTypeArguments()[0];
    }

    static class InspectsItsClass extends Generic<String> {}

    static class CallsSuper extends Shop {
        @Override
        public String checkOut(String key) {
            return super.sell(key);
        }
    }

    @Scope(value = "prototype", proxyMode = ScopedProxyMode.TARGET_CLASS)
    static class Scoped extends Shop {}

    static class Circular extends Shop {
        @Autowired
        Circular self;
    }

    static class Plain {
        public void run() {}
    }

    interface Job {
        @DistributedLock(key = "'job'")
        void run();
    }

    static class Overlooked extends Plain implements Job {}

    @Service
    static class Annotated {
        final List<Integer> events = new ArrayList<>();

        @EventListener
        @DistributedLock(key = "'events'")
        public void listen(Integer event) {
            events.add(event);
        }
    }

    /** It has no order, and so runs inside the lock. */
    @Aspect
    static class InAnotherThread {
        @Around("execution(* sell(..))")
        Object proceed(ProceedingJoinPoint call) {
            Supplier<Object> body = () -> {
                try {
                    return call.proceed();
                } catch (Throwable failed) {
                    throw new IllegalStateException(failed);
                }
            };
            return CompletableFuture.supplyAsync(body, task -> new Thread(task).start()).join();
        }
    }

    static class Quiet {
        @DistributedLock(key = "#key", waitFor = "0")
        public String sell(String key) {
            return "sold";
        }
    }

    /** It replaces the bean before the proxy is made, as {@code @MockitoSpyBean} does. */
    static class Spies implements BeanPostProcessor, PriorityOrdered {
        @Override
        public Object postProcessAfterInitialization(Object bean, String name) {
            return bean instanceof Shop ? spy(bean) : bean;
        }

        @Override
        public int getOrder() {
            return 0;
        }
    }

    static Stream<Arguments> guarded() {
        return Stream.of(List.of(Shop.class, Early.class), List.of(Scoped.class), List.of(Circular.class))
                .map(Arguments::of);
    }

    @ParameterizedTest
    @MethodSource("guarded")
    void earlyScopedAndCircularBeansTakeTheirLocks(List<Class<?>> beans, CapturedOutput output) {
        starter().withAllowCircularReferences(true).withUserConfiguration(beans.toArray(Class<?>[]::new))
                .run(context -> {
                    assertThat(context.getBean(Shop.class).sell(key)).isEqualTo(key);
                    assertThat(context.getBean(Shop.class).checkOut(key)).isEqualTo(key);
                });
        assertThat(output).doesNotContain(WARNING);
    }

    static Stream<Arguments> named() {
        return Stream.of(Arguments.of(Factory.class, "Shop: a call on `this` would take no lock.*@Bean method"),
                Arguments.of(Configured.class, "Configured: a call on `this` would take no lock.*proxyBeanMethods"),
                Arguments.of(LooksUp.class, "LooksUp: a call on `this` would take no lock.*@Lookup"),
                Arguments.of(InspectsItsClass.class, "InspectsItsClass: a call on `this`.*ClassCastException"),
                Arguments.of(CallsSuper.class, "CallsSuper: checkOut calls super.sell, which takes no lock"));
    }

    @ParameterizedTest
    @MethodSource("named")
    void beanWithAGapStartsAndIsNamedOnce(Class<?> bean, String message, CapturedOutput output) {
        starter().withUserConfiguration(bean)
                .run(context -> assertThat(context.getBean(Shop.class).sell(key)).isEqualTo(key));
        assertThat(output).containsOnlyOnce(WARNING).containsPattern(message);
    }

    @Test
    void beanThatWouldNeverLockFailsTheStart() {
        starter().withUserConfiguration(Factory.class, Early.class).run(context ->
                assertThat(context).getFailure().hasMessageContaining("Shop: Spring has created this bean without a"));
        starter().withUserConfiguration(Overlooked.class).run(context ->
                assertThat(context).getFailure().hasMessageContaining("Overlooked.run: its interface has the"));
    }

    @Test
    void mockIsNotRefused(CapturedOutput output) {
        starter().withInitializer(context -> context.getBeanFactory().registerSingleton("shop", mock(Shop.class)))
                .run(context -> assertThat(context).hasNotFailed());
        assertThat(output).contains("Shop: this object was registered without a proxy");
    }

    @Test
    void spySeesEachCallOnce() {
        starter().withUserConfiguration(Spies.class, Shop.class).run(context -> {
            Shop shop = context.getBean(Shop.class);
            assertThat(shop.sell(key)).isEqualTo(key);
            assertThat(shop.checkOut(key + 2)).isEqualTo(key + 2);
            Shop spy = (Shop) AopProxyUtils.getSingletonTarget(shop);
            verify(spy).sell(key);
            verify(spy).sell(key + 2);
        });
    }

    /** Spring Data creates its repositories in this way. */
    @Test
    void proxyWithoutATargetIsNamedOnlyIfItHasADefaultMethod(CapturedOutput output) {
        MethodInterceptor nothing = call -> null;
        starter().withBean(Job.class, () -> ProxyFactory.getProxy(Job.class, nothing))
                .run(context -> assertThat(context).hasNotFailed());
        assertThat(output).doesNotContain(WARNING);

        starter().withBean(SelfCallsTest.Seller.class, () -> ProxyFactory.getProxy(SelfCallsTest.Seller.class, nothing))
                .run(context -> assertThat(context).hasNotFailed());
        assertThat(output).contains("a call on `this` would take no lock");
    }

    @Test
    void subclassShowsEachAnnotationOnce() {
        starter().withUserConfiguration(Annotated.class).run(context -> {
            Annotated bean = (Annotated) AopProxyUtils.getSingletonTarget(context.getBean(Annotated.class));
            Method listen = bean.getClass().getMethod("listen", Integer.class);
            assertThat(listen.getDeclaringClass()).isNotEqualTo(Annotated.class).hasAnnotation(Service.class);
            assertThat(listen.getDeclaredAnnotation(EventListener.class)).isNotNull();
            assertThat(listen.getParameters()[0].getName()).isEqualTo("event");

            List<Method> scanned = new ArrayList<>();
            ReflectionUtils.doWithMethods(bean.getClass(), scanned::add, ReflectionUtils.USER_DECLARED_METHODS);
            assertThat(scanned).hasSize(1);
            context.publishEvent(7);
            assertThat(bean.events).containsExactly(7);
        });
    }

    @Test
    void aspectCanRunTheBodyInAnotherThread() {
        starter().withUserConfiguration(SelfCallsTest.ClassProxies.class, InAnotherThread.class, Quiet.class)
                .run(context -> assertThat(context.getBean(Quiet.class).sell(key)).isEqualTo("sold"));
    }
}
