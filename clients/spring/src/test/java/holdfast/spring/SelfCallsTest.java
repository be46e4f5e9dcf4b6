package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;

import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.slf4j.Logger;
import org.springframework.aop.framework.AopContext;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.context.PayloadApplicationEvent;
import org.springframework.context.event.EventListener;
import org.springframework.data.redis.listener.adapter.MessageListenerAdapter;
import org.springframework.validation.Errors;
import org.springframework.validation.Validator;

/** The search for calls on {@code this}. In most beans, {@code checkOut} is the caller, and {@code sell} is locked. */
@ExtendWith(OutputCaptureExtension.class)
class SelfCallsTest extends WithServer {
    private static final String CALL = "checkOut calls sell on `this`";

    /** The start fails, and names this call. */
    @Retention(RetentionPolicy.RUNTIME)
    @interface Refused {
        String value();
    }

    @Retention(RetentionPolicy.RUNTIME)
    @interface Accepted {}

    static class Shop {
        Shop self;

        @DistributedLock(key = "'articles:' + #id")
        public void sell(long id) {}
    }

    @Refused(CALL)
    static class Direct extends Shop {
        public void checkOut(long[] ids, double share) {
            for (long id : ids) {
                sell(share > 0.5 ? id << 2 : ids[0]++);
            }
        }
    }

    @Refused(CALL)
    static class MethodReference extends Shop {
        public void checkOut(List<Long> ids) {
            ids.forEach(this::sell);
        }
    }

    @Refused("calls sell on `this` (reached from holdfast.spring.SelfCallsTest$Lambda.checkOut)")
    static class Lambda extends Shop {
        public void checkOut(List<Long> ids, long offset) {
            ids.forEach(id -> sell(id + offset));
        }
    }

    @Refused("buy calls sell on `this`")
    static class InnerClass extends Shop {
        public void checkOut() {
            new Object() {
                void buy() {
                    sell(1);
                }
            }.buy();
        }
    }

    @Refused("buy calls sell on `this`")
    static class InnerOfInner extends Shop {
        class Cart {
            class Item {
                void buy() {
                    sell(1);
                }
            }
        }

        public Object checkOut() {
            return new Cart();
        }
    }

    @Refused(CALL)
    static class UnderAnotherLock extends Shop {
        @DistributedLock(key = "'carts'")
        public void checkOut() {
            sell(1);
        }
    }

    @Refused(CALL)
    static class UnderTheSameLock extends Shop {
        @DistributedLock(key = "'articles:1'")
        public void checkOut() {
            sell(1);
        }
    }

    @Refused("sell calls sell on `this`")
    static class Recursion {
        @DistributedLock(key = "'articles:' + #id")
        void sell(int id) {
            if (id > 1) {
                sell(id - 1);
            }
        }
    }

    @Refused("<init> calls sell on `this`")
    static class InItsConstructor extends Shop {
        InItsConstructor() {
            sell(1);
            throw new AssertionError("it has run without a lock");
        }
    }

    @Refused(CALL)
    static class PrivateListener extends Shop {
        @EventListener
        private void checkOut(String event) {
            sell(event.length());
        }
    }

    @Refused("sell calls sell on `super`")
    static class OverloadCallsSuper extends Shop {
        @DistributedLock(key = "#name")
        public void sell(String name) {
            super.sell(1);
        }
    }

    @Refused("checkOut calls sell on `super`")
    static class CallsSuper extends Shop {
        public void checkOut() {
            super.sell(1);
        }
    }

    @Refused(CALL)
    static class EitherReceiver extends Shop {
        public void checkOut() {
            (self == null ? this : self).sell(1);
        }
    }

    @Refused(CALL)
    static class CarriedByALoop extends Shop {
        public void checkOut(int count) {
            Object seller = self;
            for (int at = 0; at < count; at++) {
                try {
                    self.toString();
                } catch (IllegalStateException failed) {
                    ((Shop) seller).sell(1);
                } finally {
                    seller = this;
                }
            }
        }
    }

    @Refused(CALL)
    static class ReturnedByAHelper extends Shop {
        public void checkOut() {
            either(3).sell(1);
        }

        private Shop either(int depth) {
            return depth == 0 ? this : either(depth - 1);
        }
    }

    @Refused(CALL)
    static class KeptInAField extends Shop {
        private final Object seller = this;

        public void checkOut() {
            ((Shop) seller).sell(1);
        }
    }

    @Refused("instance returns `this` to its caller, so other code can call sell")
    static class StaticInstance extends Shop {
        private static Shop instance;

        StaticInstance() {
            instance = this;
        }

        static Shop instance() {
            return instance;
        }
    }

    @Refused("stores `this` in the field self, so other code can call sell")
    static class VisibleField extends Shop {
        VisibleField() {
            self = this;
        }
    }

    @Refused("returns `this` from a lambda")
    static class Supplied extends Shop {
        public Supplier<Shop> checkOut() {
            return () -> this;
        }
    }

    record Worker(Shop shop) {}

    @Refused("Worker.shop returns `this`")
    static class GivenToAnotherObject extends Shop {
        public void checkOut(Consumer<Object> queue) {
            queue.accept(new Worker(this));
        }
    }

    @Refused("checkOut passes `this` to Map.put, so other code can call sell")
    static class Registered extends Shop {
        public void checkOut(Map<String, Shop> shops) {
            shops.put("books", this);
        }
    }

    @Refused("checkOut stores `this` in an array")
    static class InAnArray extends Shop {
        public void checkOut() {
            Stream.of(self, this).forEach(each -> each.sell(1));
        }
    }

    @Refused("checkOut passes `this` to MessageListenerAdapter.<init>")
    static class CalledByName extends Shop {
        public Object checkOut() {
            return new MessageListenerAdapter(this, "sell");
        }
    }

    @Refused("checkOut passes `this` to Method.invoke")
    static class Dispatcher extends Shop {
        public void checkOut(String action) throws ReflectiveOperationException {
            getClass().getMethod(action, long.class).invoke(this, 1);
        }
    }

    @Refused("checkOut passes `this` to CompletableFuture.runAsync, so other code can call run")
    static class PassedToAnExecutor implements Runnable {
        public void checkOut() {
            CompletableFuture.runAsync(this).join();
        }

        @Override
        @DistributedLock(key = "'articles:1'")
        public void run() {}
    }

    abstract static class Template<T> {
        public void checkOut(T id) {
            sell(id);
        }

        protected abstract void sell(T id);
    }

    /** It is public, so the compiler adds a bridge for each method of its superclass. */
    @Refused(CALL)
    public static class TemplateMethod extends Template<Long> {
        @Override
        @DistributedLock(key = "#id")
        protected void sell(Long id) {}
    }

    static class Receiver {
        @DistributedLock(key = "#id")
        public void accept(Long id) {}
    }

    /** Its bridge {@code accept(Object)} calls {@code super}. */
    @Refused("checkOut passes `this` to List.forEach, so other code can call accept")
    public static class InheritedBehindABridge extends Receiver implements Consumer<Long> {
        public void checkOut() {
            List.of(1L).forEach(this);
        }
    }

    interface Seller {
        @DistributedLock(key = "#p0")
        default void sell(long id) {}

        default void checkOut() {
            sell(1);
        }
    }

    @Refused(CALL)
    static class DefaultMethods implements Seller {}

    interface Checkout {
        void sell(long id);

        default void checkOut() {
            sell(1);
        }
    }

    @Refused(CALL)
    static class DefaultMethodWithoutTheAnnotation extends Shop implements Checkout {}

    static class StockCheck implements Validator {
        @Override
        public boolean supports(Class<?> type) {
            return true;
        }

        @Override
        @DistributedLock(key = "#id")
        public void validate(Object id, Errors errors) {}
    }

    @Refused("Validator.validateObject calls validate on `this` (reached from")
    static class DefaultMethodOfSpring extends StockCheck {
        public void checkOut() {
            validateObject(1);
        }
    }

    @Accepted
    static class ThroughTheProxy extends Shop {
        public void checkOut(Shop other, List<Long> ids) {
            self.sell(this.hashCode());
            other.sell(2);
            proxy().sell(3);
            ids.forEach(self::sell);
            ids.forEach(id -> self.sell(id));
            new Thread() {
                @Override
                public void run() {
                    self.sell(4);
                    other.sell(5);
                }
            }.start();
        }

        private Shop proxy() {
            return (Shop) AopContext.currentProxy();
        }
    }

    @Accepted
    static class VariableIsReused extends Shop {
        public void checkOut() {
            Shop seller = this;
            seller.hashCode();
            seller = self;
            seller.sell(1);
        }
    }

    static class Sold extends ApplicationEvent {
        private static final long serialVersionUID = 1;

        Sold(Shop source, String action) {
            super(source);
        }
    }

    record Paid(Object source, String action) {}

    @Accepted
    static class LogsAndEvents extends Shop {
        public synchronized void checkOut(Logger log, ApplicationEventPublisher events) {
            log.info("{} begins {}", this, "sell");
            log.info("{} {} {}", 1, this, "text " + this);
            events.publishEvent(new Sold(this, "sell"));
            events.publishEvent(new Paid(this, "sell"));
            events.publishEvent(new PayloadApplicationEvent<>(this, "sell"));
        }
    }

    /** Spring gives the caller the proxy. */
    @Accepted
    static class ReturnsItself extends Shop {
        public Shop with(Shop other) {
            self = other;
            return this;
        }
    }

    @Accepted
    static class PassedAsATypeWithoutLocks extends Shop implements Runnable {
        @Override
        public void run() {
            self.sell(1);
        }

        public void checkOut() {
            CompletableFuture.runAsync(this);
        }
    }

    @Accepted
    static class Overload extends Shop {
        public void checkOut() {
            sell("no lock");
        }

        public void sell(String name) {}
    }

    @Accepted
    static class OverrideCallsSuper extends Shop {
        @Override
        public void sell(long id) {
            super.sell(id);
        }
    }

    @Accepted
    static class CallerIsOverridden extends Lambda {
        @Override
        public void checkOut(List<Long> ids, long offset) {}
    }

    @Accepted
    public static class GenericCallerIsOverridden extends TemplateMethod {
        @Override
        public void checkOut(Long id) {}
    }

    @Accepted
    static class DefaultMethodIsOverridden extends StockCheck {
        @Override
        public Errors validateObject(Object target) {
            throw new UnsupportedOperationException();
        }
    }

    static class LargeOfSpring extends DefaultListableBeanFactory {
        private static final long serialVersionUID = 1;

        @DistributedLock(key = "'a'")
        public void sell() {}
    }

    static class LargeOfJava extends ConcurrentHashMap<String, String> {
        private static final long serialVersionUID = 1;

        @Override
        @DistributedLock(key = "'a'")
        public String get(Object name) {
            return super.get(name);
        }
    }

    static Stream<Class<?>> refused() {
        return Stream.of(SelfCallsTest.class.getDeclaredClasses()).filter(it -> it.isAnnotationPresent(Refused.class));
    }

    static Stream<Class<?>> accepted() {
        return Stream.of(SelfCallsTest.class.getDeclaredClasses()).filter(it -> it.isAnnotationPresent(Accepted.class));
    }

    @ParameterizedTest
    @MethodSource("refused")
    void startFailsEvenWithoutStrictFencing(Class<?> bean) {
        starter().withBean(bean).withPropertyValues("holdfast.strict-fencing=false").run(context -> {
            assertThat(context).as(bean.getName()).hasFailed();
            assertThat(context.getStartupFailure().getMessage().replaceAll("\\(\\w+\\.java:\\d+\\)", ""))
                    .contains("Check the lock of " + bean.getName(), bean.getAnnotation(Refused.class).value());
        });
    }

    @ParameterizedTest
    @MethodSource("accepted")
    void correctBeanStartsWithoutAWarning(Class<?> bean, CapturedOutput output) {
        starter().withBean(bean).run(context -> assertThat(context).as(bean.getName()).hasNotFailed());
        assertThat(output).doesNotContain("Check the lock of");
    }

    @Test
    void messageHasTheLineAndBothRemedies() {
        starter().withBean(Direct.class).run(context -> assertThat(context).getFailure()
                .hasMessageFindingMatch("Direct.checkOut\\(SelfCallsTest.java:\\d+\\) calls sell")
                .hasMessageContainingAll("LockTemplate inside the locked method", "`@Lazy @Autowired Direct self`")
                .hasMessageNotContaining("strict-fencing"));
    }

    @Test
    void unusedDefaultMethodOfALibraryOnlyWarns(CapturedOutput output) {
        starter().withBean(StockCheck.class).run(context -> assertThat(context).hasNotFailed());
        assertThat(output).containsOnlyOnce("Check the lock of")
                .containsPattern("Validator.validateObject.* calls validate on `this`. The bean does not use");
    }

    /** A wrong effect on the stack would let a later instruction take more operands than there are. */
    @ParameterizedTest
    @ValueSource(classes = {LargeOfSpring.class, LargeOfJava.class})
    void searchFollowsTheCodeOfLargeClasses(Class<?> bean) {
        assertThat(SelfCalls.search(LockedClass.of(bean)).reachable()).isNotEmpty();
    }
}
