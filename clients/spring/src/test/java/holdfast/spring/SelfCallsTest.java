package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.lock.LockException;
import jakarta.annotation.PostConstruct;
import jakarta.annotation.PreDestroy;
import java.io.IOException;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.annotation.EnableAspectJAutoProxy;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.validation.Errors;
import org.springframework.validation.Validator;

/** Calls that bypass the proxy. In each {@link Cart}, {@code checkOut} sells the article 1 in another way. */
@ExtendWith(OutputCaptureExtension.class)
class SelfCallsTest extends WithServer {
    /** The key that each sale has held. */
    private static final List<String> SALES = new CopyOnWriteArrayList<>();

    @EnableAspectJAutoProxy(proxyTargetClass = true)
    static class ClassProxies {}

    interface Cart {
        void checkOut();
    }

    static class Shop {
        @DistributedLock(key = "'articles:' + #id", waitFor = "0")
        public void sell(long id) {
            record();
        }
    }

    static class Direct extends Shop implements Cart {
        @Override
        public void checkOut() {
            sell(1);
        }
    }

    static class MethodReference extends Shop implements Cart {
        @Override
        public void checkOut() {
            List.of(1L).forEach(this::sell);
        }
    }

    static class InnerClass extends Shop implements Cart {
        @Override
        public void checkOut() {
            new Object() {
                void buy() {
                    sell(1);
                }
            }.buy();
        }
    }

    static class UnderAnotherLock extends Shop implements Cart {
        @Override
        @DistributedLock(key = "'carts'")
        public void checkOut() {
            sell(1);
        }
    }

    static class UnderTheSameLock extends Shop implements Cart {
        @Override
        @DistributedLock(key = "'articles:1'")
        public void checkOut() {
            sell(1);
        }
    }

    static class Recursion implements Cart {
        @Override
        public void checkOut() {
            sell(2);
        }

        @DistributedLock(key = "'articles:' + #id")
        void sell(int id) {
            if (id == 1) {
                record();
            } else {
                sell(id - 1);
            }
        }
    }

    static class OverrideCallsSuper extends Direct {
        @Override
        public void sell(long id) {
            super.sell(id);
        }
    }

    static class PassedToAnExecutor implements Cart, Runnable {
        @Override
        public void checkOut() {
            CompletableFuture.runAsync(this, task -> new Thread(task).start()).join();
        }

        @Override
        @DistributedLock(key = "'articles:1'")
        public void run() {
            record();
        }
    }

    abstract static class Template<T> implements Cart {
        @Override
        public void checkOut() {
            sell(article());
        }

        abstract T article();

        protected abstract void sell(T id);
    }

    /** It is public, so the compiler adds a bridge for each method of its superclass. */
    public static class TemplateMethod extends Template<Long> {
        @Override
        Long article() {
            return 1L;
        }

        @Override
        @DistributedLock(key = "'articles:' + #id")
        protected void sell(Long id) {
            record();
        }
    }

    static class Receiver {
        @DistributedLock(key = "'articles:' + #id")
        public void accept(Long id) {
            record();
        }
    }

    /** Its bridge {@code accept(Object)} calls {@code super}. */
    public static class InheritedBehindABridge extends Receiver implements Cart, Consumer<Long> {
        @Override
        public void checkOut() {
            List.of(1L).forEach(this);
        }
    }

    interface Seller extends Cart {
        @DistributedLock(key = "'articles:' + #p0")
        default void sell(long id) {
            record();
        }

        @Override
        default void checkOut() {
            sell(1);
        }
    }

    static class DefaultMethods implements Seller {}

    static class DefaultMethodOfSpring implements Cart, Validator {
        @Override
        public void checkOut() {
            validateObject(1);
        }

        @Override
        public boolean supports(Class<?> type) {
            return true;
        }

        @Override
        @DistributedLock(key = "'articles:' + #id")
        public void validate(Object id, Errors errors) {
            record();
        }
    }

    static class Lifecycle {
        Lifecycle(LockTemplate unused) {
            open();
        }

        @DistributedLock(key = "'open'")
        void open() {
            record();
        }

        @PostConstruct
        @DistributedLock(key = "'start'")
        void start() {
            record();
        }

        @PreDestroy
        @DistributedLock(key = "'stop'")
        void stop() {
            record();
        }
    }

    static class Signatures {
        String callAll() throws IOException {
            return sum(1, 2.5, 3, 4) + " " + Arrays.toString(same(new int[] {5})) + " " + fail(false);
        }

        void callFailing() throws IOException {
            fail(true);
        }

        @DistributedLock(key = "'sum'")
        double sum(long first, double second, int... others) {
            record();
            return first + second + Arrays.stream(others).sum();
        }

        @DistributedLock(key = "'same'")
        synchronized <T> T same(T value) {
            record();
            return value;
        }

        @DistributedLock(key = "'fail'")
        boolean fail(boolean fails) throws IOException {
            if (fails) {
                throw new IOException("of the method");
            }
            return true;
        }
    }

    static class Fenced {
        void checkOut(String key, Runnable work) {
            sell(key, work);
        }

        @Transactional
        @DistributedLock(key = "#key", fenced = true)
        void sell(String key, Runnable work) {
            work.run();
        }
    }

    @BeforeEach
    void forgetSales() {
        SALES.clear();
    }

    static Stream<Class<?>> carts() {
        return Stream.of(SelfCallsTest.class.getDeclaredClasses())
                .filter(each -> Cart.class.isAssignableFrom(each) && !each.isInterface() && each != Template.class);
    }

    @ParameterizedTest
    @MethodSource("carts")
    void callTakesTheLockBehindEachKindOfProxy(Class<?> cart, CapturedOutput output) {
        for (var runner : List.of(starter(), starter().withUserConfiguration(ClassProxies.class))) {
            SALES.clear();
            runner.withBean(cart).run(context -> context.getBean(Cart.class).checkOut());
            assertThat(SALES).as(cart.getName()).containsExactly("articles:1");
        }
        assertThat(output).doesNotContain("Check the lock of");
    }

    @Test
    void callIsRefusedWhileAnotherThreadHasTheLock() {
        starter().withBean(UnderAnotherLock.class).run(context -> context.getBean(LockTemplate.class).lock("articles:1")
                .run(() -> inAnotherThread(() -> assertThatThrownBy(context.getBean(Cart.class)::checkOut)
                        .isInstanceOf(LockException.Busy.class))));
        assertThat(SALES).isEmpty();
    }

    @Test
    void constructorAndLifecycleMethodsTakeTheirLocks() {
        starter().withBean(Lifecycle.class).run(context -> assertThat(context).hasNotFailed());
        assertThat(SALES).containsExactly("open", "start", "stop");
    }

    @Test
    void argumentsResultsAndExceptionsPass() {
        starter().withBean(Signatures.class).run(context -> {
            Signatures bean = context.getBean(Signatures.class);
            assertThat(bean.callAll()).isEqualTo("10.5 [5] true");
            assertThatThrownBy(bean::callFailing).isExactlyInstanceOf(IOException.class);
        });
        assertThat(SALES).containsExactly("sum", "same");
    }

    @Test
    void callGetsItsTransactionAndItsFence() {
        starter().withUserConfiguration(DataSourcesTest.Transactions.class, Fenced.class)
                .withBean(DataSourceTransactionManager.class, DataSourcesTest.h2(true)).run(context -> {
                    Fenced bean = context.getBean(Fenced.class);
                    assertThatThrownBy(() -> bean.checkOut(key, () -> {
                        assertThat(TransactionSynchronizationManager.isActualTransactionActive()).isTrue();
                        expire(key);
                        inAnotherThread(() -> bean.checkOut(key, NOTHING));
                    })).isInstanceOf(LockException.Lost.class);
                });
    }

    private static void record() {
        SALES.add(CurrentLock.hold().keys().getFirst());
    }
}
