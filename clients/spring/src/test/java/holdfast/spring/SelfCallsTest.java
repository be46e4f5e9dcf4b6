package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;

import java.io.IOException;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.util.List;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.aopalliance.intercept.MethodInterceptor;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.aop.framework.AopContext;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.asm.ClassReader;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.event.EventListener;

/** Calls on {@code this}. In each bean, the method {@code checkOut} is the caller, and {@code sell} has the lock. */
@ExtendWith(OutputCaptureExtension.class)
class SelfCallsTest extends WithServer {
    enum Verdict { REFUSED, WARNED, ACCEPTED }

    @Retention(RetentionPolicy.RUNTIME)
    @interface Is {
        Verdict value();
    }

    static class Shop {
        Shop self;
        LockTemplate locks;

        @DistributedLock(key = "'articles:' + #id")
        public void sell(long id) {}
    }

    @Is(Verdict.REFUSED)
    static class Direct extends Shop {
        public void checkOut(long[] ids, double share) {
            for (long id : ids) {
                sell(share > 0.5 ? id * 2 : ids[0]++);
            }
        }
    }

    @Is(Verdict.REFUSED)
    static class ThroughAHelper extends Shop {
        void checkOut() {
            try {
                self.toString();
            } catch (IllegalStateException failed) {
                retry();
            }
        }

        private void retry() {
            super.sell(1);
        }
    }

    @Is(Verdict.REFUSED)
    static class Lambda extends Shop {
        public void checkOut(List<Long> ids) {
            ids.forEach(id -> sell(id + 1));
        }
    }

    @Is(Verdict.REFUSED)
    static class MethodReference extends Shop {
        public void checkOut(List<Long> ids) {
            ids.forEach(this::sell);
        }
    }

    @Is(Verdict.REFUSED)
    static class Listener extends Shop {
        @EventListener
        void checkOut(String event) {
            sell(event.length());
        }
    }

    abstract static class Template<T> {
        public void checkOut(T id) {
            sell(id);
        }

        protected abstract void sell(T id);
    }

    /** It is public, so the compiler adds a bridge for each method of its superclass. */
    @Is(Verdict.REFUSED)
    public static class TemplateMethod extends Template<Long> {
        @Override
        @DistributedLock(key = "#id")
        protected void sell(Long id) {}
    }

    interface Seller {
        @DistributedLock(key = "#id")
        void sell(long id);

        default void checkOut() {
            sell(1);
        }
    }

    @Is(Verdict.REFUSED)
    static class DefaultMethod implements Seller {
        @Override
        public void sell(long id) {}
    }

    @Is(Verdict.WARNED)
    static class UnderAnotherLock extends Shop {
        @DistributedLock(key = "'carts'")
        public void checkOut() {
            each();
        }

        protected void each() {
            sell(1);
        }
    }

    @Is(Verdict.WARNED)
    static class UnderTheTemplate extends Shop {
        public void checkOut(List<Long> ids) {
            locks.lock("articles").run(() -> ids.forEach(this::sell));
        }
    }

    @Is(Verdict.WARNED)
    static class CallbackOfAnotherBean extends Shop {
        public void checkOut(TransactionContract.Methods other) {
            other.locked("articles:1", () -> sell(1));
        }
    }

    @Is(Verdict.WARNED)
    static class EitherReceiver extends Shop {
        public void checkOut() {
            (self == null ? this : self).sell(1);
        }
    }

    @Is(Verdict.WARNED)
    static class InnerClass extends Shop {
        class Cart {
            void checkOut() {
                sell(1);
            }
        }
    }

    @Is(Verdict.WARNED)
    static class Woven extends Shop {
        /** AspectJ's weaver adds such a field for each join point. */
        private static Object ajc$tjp_0;

        public void checkOut() {
            sell(1);
        }
    }

    @Is(Verdict.ACCEPTED)
    static class ThroughTheProxy extends Shop {
        public void checkOut(Shop other, List<Long> ids) {
            self.sell(this.hashCode());
            other.sell(2);
            proxy().sell(3);
            ids.forEach(self::sell);
            ids.forEach(id -> self.sell(id));
        }

        private Shop proxy() {
            return (Shop) AopContext.currentProxy();
        }
    }

    @Is(Verdict.ACCEPTED)
    static class Overload extends Shop {
        public void checkOut() {
            sell("no lock");
        }

        public void sell(String name) {}
    }

    @Is(Verdict.ACCEPTED)
    static class OverrideCallsSuper extends Shop {
        @Override
        public void sell(long id) {
            super.sell(id);
        }
    }

    @Is(Verdict.ACCEPTED)
    static class CallerIsOverridden extends Lambda {
        @Override
        public void checkOut(List<Long> ids) {}
    }

    @Is(Verdict.ACCEPTED)
    static class GenericInterface implements Consumer<Long> {
        @Override
        @DistributedLock(key = "#id")
        public void accept(Long id) {}
    }

    static Stream<Class<?>> beans() {
        return Stream.of(SelfCallsTest.class.getDeclaredClasses()).filter(each -> each.isAnnotationPresent(Is.class));
    }

    @ParameterizedTest
    @MethodSource("beans")
    void startJudgesTheCall(Class<?> bean, CapturedOutput output) {
        Verdict verdict = bean.getAnnotation(Is.class).value();
        String message = "Check the lock of " + bean.getName();
        starter().withBean(bean).run(context -> {
            if (verdict == Verdict.REFUSED) {
                assertThat(context).getFailure().hasMessageContainingAll(message + ".sell", ".checkOut takes no lock");
                return;
            }
            assertThat(context).as(bean.getName()).hasNotFailed();
            List<String> warnings = output.getAll().lines().filter(line -> line.contains(message)).toList();
            assertThat(warnings).as(bean.getName()).hasSize(verdict == Verdict.WARNED ? 1 : 0)
                    .allMatch(line -> line.contains(".checkOut may call it on `this`"));
        });
    }

    @Test
    void lenientApplicationStartsWithAWarning(CapturedOutput output) {
        starter().withBean(Direct.class).withPropertyValues("holdfast.strict-fencing=false")
                .run(context -> assertThat(context).hasNotFailed());
        assertThat(output).contains("Direct.checkOut takes no lock");
    }

    /** Spring Data creates its repositories in this way. */
    @Test
    void defaultMethodOfAProxyWithoutATargetIsNotRefused() {
        starter().withBean(Seller.class, () -> ProxyFactory.getProxy(Seller.class, (MethodInterceptor) call -> null))
                .run(context -> assertThat(context).hasNotFailed());
    }

    /** A wrong effect on the stack would let a later instruction take more operands than there are. */
    @Test
    void scannerFollowsTheCodeOfLargeClasses() throws IOException {
        for (Class<?> type : List.of(DefaultListableBeanFactory.class, ClassReader.class)) {
            assertThat(new BeanCode(type).methods).anyMatch(method -> !method.code().calls.isEmpty());
        }
    }
}
