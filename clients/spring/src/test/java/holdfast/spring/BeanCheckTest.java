package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.mockito.Mockito.mock;
import static org.mockito.Mockito.spy;
import static org.mockito.Mockito.verify;

import holdfast.lock.LockException;
import holdfast.lock.LossReason;
import jakarta.annotation.PostConstruct;
import jakarta.annotation.PreDestroy;
import java.lang.classfile.ClassFile;
import java.lang.constant.ClassDesc;
import java.lang.constant.ConstantDescs;
import java.lang.invoke.MethodHandles;
import java.lang.reflect.ParameterizedType;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.aopalliance.intercept.MethodInterceptor;
import org.aspectj.lang.ProceedingJoinPoint;
import org.aspectj.lang.annotation.Around;
import org.aspectj.lang.annotation.Aspect;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.FactoryBean;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Lookup;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.EnableAspectJAutoProxy;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.annotation.Scope;
import org.springframework.context.annotation.ScopedProxyMode;
import org.springframework.core.PriorityOrdered;
import org.springframework.dao.annotation.PersistenceExceptionTranslationPostProcessor;

/** A bean keeps its class, and however Spring creates it, each call takes the lock or the start fails. */
@ExtendWith(OutputCaptureExtension.class)
class BeanCheckTest extends WithServer {
    private static final String WARNING = "Check the lock of";
    private static final String CALL = "checkOut\\(.*\\) calls sell on `this`";

    @EnableAspectJAutoProxy(proxyTargetClass = true)
    static class ClassProxies {}

    static class Shop {
        @DistributedLock(key = "#key", waitFor = "0")
        public String sell(String key) {
            return CurrentLock.hold().keys().getFirst();
        }
    }

    static class Wrong extends Shop {
        public String checkOut(String key) {
            return sell(key);
        }
    }

    @Lazy
    static class LazyWrong extends Wrong {}

    @Scope("prototype")
    static class PrototypeWrong extends Wrong {}

    @Scope(value = "prototype", proxyMode = ScopedProxyMode.TARGET_CLASS)
    static class ScopedWrong extends Wrong {}

    @Configuration
    static class ConfiguredWrong extends Wrong {
        @Bean
        String text() {
            return "";
        }
    }

    abstract static class LooksUpWrong extends Wrong {
        @Lookup
        abstract LockTemplate locks();
    }

    static class LazyFactory {
        @Bean
        @Lazy
        Wrong shop() {
            return new Wrong();
        }
    }

    static class FactoryOfASupertype {
        @Bean
        Object shop() {
            return new Wrong();
        }
    }

    static class Producer implements FactoryBean<Object> {
        @Override
        public Object getObject() {
            return new Wrong();
        }

        @Override
        public Class<?> getObjectType() {
            return Wrong.class;
        }
    }

    static class LazyFactoryOfASupertype {
        @Bean
        @Lazy
        Shop shop() {
            return new Wrong();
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

    @Scope("prototype")
    static class Prototype extends Shop {}

    @Scope(value = "prototype", proxyMode = ScopedProxyMode.TARGET_CLASS)
    static class Scoped extends Shop {}

    static class Circular extends Shop {
        @Autowired
        Circular self;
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

    static class EvenEarlier {
        @Bean
        static BeanFactoryPostProcessor processor(Shop shop) {
            return _ -> {};
        }
    }

    @Aspect
    static class LockedAspect extends Shop {}

    static class Started {
        @PostConstruct
        void run() {}
    }

    static class OverridesACallback extends Started {
        @Override
        @DistributedLock(key = "'seed'")
        void run() {
            throw new AssertionError("it has run without a lock");
        }
    }

    @Lazy
    static class Stopped {
        @PreDestroy
        @DistributedLock(key = "'seed'")
        void run() {}
    }

    static class Initialized implements InitializingBean {
        @Override
        @DistributedLock(key = "'seed'")
        public void afterPropertiesSet() {}
    }

    static class Closed implements AutoCloseable {
        @Override
        @DistributedLock(key = "'seed'")
        public void close() {}
    }

    static class Seed {
        @DistributedLock(key = "'seed'")
        public void run() {
            throw new AssertionError("it has run without a lock");
        }
    }

    static class NamesACallback {
        @Bean(initMethod = "run")
        Object seed() {
            return new Seed();
        }
    }

    static class Plain {
        public void run() {}
    }

    interface Job {
        @DistributedLock(key = "'job'")
        void run();
    }

    static class Overlooked extends Plain implements Job {}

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

    @Aspect
    static class Twice {
        @Around("execution(* sell(..))")
        Object proceed(ProceedingJoinPoint call) throws Throwable {
            call.proceed();
            return call.proceed();
        }
    }

    static class Quiet {
        @DistributedLock(key = "#key", waitFor = "0")
        public String sell(String key, Runnable work) {
            work.run();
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

    @ParameterizedTest
    @ValueSource(classes = {Wrong.class, LazyWrong.class, PrototypeWrong.class, ScopedWrong.class,
        ConfiguredWrong.class, LooksUpWrong.class, LazyFactory.class, FactoryOfASupertype.class, Producer.class})
    void callOnThisFailsTheStartOfEachKindOfBean(Class<?> source) {
        assertRefused(starter().withUserConfiguration(source), CALL);
    }

    @Test
    void callOnThisFailsTheStartOfASuppliedOrReadyMadeBean() {
        assertRefused(starter().withBean(Object.class, Wrong::new), CALL);
        assertRefused(starter().withInitializer(it -> it.getBeanFactory().registerSingleton("a", new Wrong())), CALL);
    }

    @Test
    void lazyBeanWhoseClassIsNotDeclaredIsNeverHandedOut() {
        starter().withUserConfiguration(LazyFactoryOfASupertype.class).run(context ->
                assertThatThrownBy(() -> context.getBean(Shop.class)).hasMessageFindingMatch(CALL));
    }

    @ParameterizedTest
    @ValueSource(classes = {Shop.class, Factory.class, Configured.class, LooksUp.class, InspectsItsClass.class,
        Prototype.class, Scoped.class, Circular.class})
    void correctBeanOfEachKindTakesItsLock(Class<?> source, CapturedOutput output) {
        starter().withAllowCircularReferences(true).withUserConfiguration(source)
                .run(context -> assertThat(context.getBean(Shop.class).sell(key)).isEqualTo(key));
        assertThat(output).doesNotContain(WARNING);
    }

    @Test
    void beanKeepsItsClass() {
        starter().withBean(Shop.class).run(context -> assertThat(
                AopProxyUtils.getSingletonTarget(context.getBean(Shop.class))).isExactlyInstanceOf(Shop.class));
    }

    static Stream<List<Class<?>>> withoutProxy() {
        return Stream.of(List.of(Shop.class, Early.class), List.of(Factory.class, Early.class),
                List.of(Prototype.class, Early.class), List.of(Shop.class, EvenEarlier.class),
                List.of(ClassProxies.class, LockedAspect.class));
    }

    @ParameterizedTest
    @MethodSource("withoutProxy")
    void beanWithoutAProxyFailsTheStart(List<Class<?>> sources) {
        assertRefused(starter().withUserConfiguration(sources.toArray(Class<?>[]::new)), "this bean without a proxy");
    }

    @ParameterizedTest
    @ValueSource(classes = {OverridesACallback.class, Stopped.class, Initialized.class, Closed.class,
        NamesACallback.class})
    void lockedCallbackFailsTheStartBeforeItRuns(Class<?> source) {
        assertRefused(starter().withUserConfiguration(source), "Spring calls a lifecycle method");
    }

    @Test
    void annotationThatSpringOverlooksFailsTheStart() {
        starter().withUserConfiguration(Overlooked.class).run(context ->
                assertThat(context).getFailure().hasMessageContaining("Overlooked.run: its interface has the"));
    }

    @Test
    void classWithoutAFileFailsTheStart() throws IllegalAccessException {
        ClassDesc parent = Shop.class.describeConstable().orElseThrow();
        Class<?> generated = MethodHandles.lookup().defineClass(ClassFile.of().build(
                ClassDesc.of("holdfast.spring.Generated"), type -> type.withSuperclass(parent).withMethodBody(
                        ConstantDescs.INIT_NAME, ConstantDescs.MTD_void, 0, code -> code.aload(0)
                                .invokespecial(parent, ConstantDescs.INIT_NAME, ConstantDescs.MTD_void).return_())));
        assertRefused(starter().withBean(generated), "cannot be searched.*Generated.class is missing");
    }

    @ParameterizedTest
    @ValueSource(classes = {Shop.class, Job.class})
    void mockIsNotRefused(Class<?> type, CapturedOutput output) {
        starter().withInitializer(context -> context.getBeanFactory().registerSingleton("shop", mock(type)))
                .run(context -> assertThat(context).hasNotFailed());
        assertThat(output).contains("this object was registered without a proxy");
    }

    @Test
    void spySeesEachCallOnce() {
        starter().withUserConfiguration(Spies.class, Shop.class).run(context -> {
            Shop shop = context.getBean(Shop.class);
            assertThat(shop.sell(key)).isEqualTo(key);
            verify((Shop) AopProxyUtils.getSingletonTarget(shop)).sell(key);
        });
    }

    /** Spring Data creates its repositories in this way. */
    @Test
    void proxyWithoutATargetIsRefusedOnlyForACallInADefaultMethod(CapturedOutput output) {
        MethodInterceptor nothing = _ -> null;
        starter().withBean(Job.class, () -> ProxyFactory.getProxy(Job.class, nothing))
                .run(context -> assertThat(context).hasNotFailed());
        assertThat(output).doesNotContain(WARNING);

        Object seller = ProxyFactory.getProxy(SelfCallsTest.Seller.class, nothing);
        assertRefused(starter().withBean(Object.class, () -> seller), CALL);
    }

    @Test
    void aspectCanRunTheBodyInAnotherThread() {
        starter().withUserConfiguration(ClassProxies.class, InAnotherThread.class, Quiet.class)
                .run(context -> assertThat(context.getBean(Quiet.class).sell(key, NOTHING)).isEqualTo("sold"));
    }

    @Test
    void aspectDoesNotRepeatTheBodyUnderALostLock() {
        AtomicInteger runs = new AtomicInteger();
        starter().withUserConfiguration(ClassProxies.class, Twice.class, Quiet.class).run(context ->
                assertThatThrownBy(() -> context.getBean(Quiet.class).sell(key, () -> {
                    runs.incrementAndGet();
                    CurrentLock.hold().markLost(LossReason.NO_SERVER);
                })).isInstanceOf(LockException.Lost.class));
        assertThat(runs).hasValue(1);
    }

    private static void assertRefused(ApplicationContextRunner application, String message) {
        application.withPropertyValues("holdfast.strict-fencing=false")
                .run(context -> assertThat(context).getFailure().hasMessageFindingMatch(message));
    }
}
