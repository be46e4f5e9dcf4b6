package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;

import java.lang.reflect.Method;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;
import reactor.core.publisher.Mono;

/** What must fail at the start. The name of each lock is a part of the expected message. */
class StartTest extends WithServer {
    static class Syntax {
        @DistributedLock(key = "orders:#id", name = "single quotes")
        void work(long id) {}
    }

    static class Unquoted {
        @DistributedLock(key = "nightly-report", name = "single quotes")
        void work() {}
    }

    static class UnknownArgument {
        @DistributedLock(key = "'orders:' + #idd", name = "#idd is none of the arguments")
        void work(long id) {}
    }

    static class UnknownProperty {
        @DistributedLock(key = "#item.id.size", name = "String has no property size")
        void work(AnnotationTest.Item item) {}
    }

    static class UnknownBean {
        @DistributedLock(key = "@tenant.id", name = "no bean @tenant")
        void work() {}
    }

    static class Hidden {
        @DistributedLock(key = "'a'", name = "private")
        private void work() {}
    }

    static class Reactive {
        @DistributedLock(key = "'a'", name = "Mono")
        Mono<String> work() {
            return Mono.empty();
        }
    }

    static class PlainFuture {
        @DistributedLock(key = "'a'", name = "after the release")
        Future<String> work() {
            return null;
        }
    }

    static class SkippedNumber {
        @DistributedLock(key = "'a'", onBusy = OnBusy.SKIP, name = "no int to return")
        int work() {
            return 0;
        }
    }

    static class NoUnit {
        @DistributedLock(key = "'a'", waitFor = "5", name = "waitFor needs a unit")
        void work() {}
    }

    static class WaitingJob {
        @Scheduled(cron = "0 0 * * * *")
        @DistributedLock(key = "'a'", holdAtLeast = "1m", name = "add onBusy = SKIP")
        void work() {}
    }

    static class FenceWithoutTransaction {
        @DistributedLock(key = "'a'", fenced = true, name = "add @Transactional")
        void work() {}
    }

    static class FencedReader {
        @Transactional
        @DistributedLock(key = "'a'", fenced = true, shared = true, name = "only an exclusive lock")
        void work() {}
    }

    static class FencedFuture {
        @Transactional
        @DistributedLock(key = "'a'", fenced = true, name = "another thread")
        CompletableFuture<String> work() {
            return null;
        }
    }

    static class NoTable {
        @Transactional
        @DistributedLock(key = "'a'", fenced = true, name = "classpath:holdfast/fence-h2.sql")
        void work() {}
    }

    @EnableTransactionManagement
    static class EmptyDatabase {
        @Bean
        PlatformTransactionManager transactionManager() {
            return new DataSourceTransactionManager(new DriverManagerDataSource("jdbc:h2:mem:"));
        }
    }

    static Stream<Method> mistakes() {
        return Stream.of(StartTest.class.getDeclaredClasses()).flatMap(type -> Stream.of(type.getDeclaredMethods()))
                .filter(method -> method.isAnnotationPresent(DistributedLock.class));
    }

    @ParameterizedTest
    @MethodSource("mistakes")
    void mistakeNamesItsMethod(Method method) {
        Class<?> type = method.getDeclaringClass();
        starter().withUserConfiguration(EmptyDatabase.class, type).run(context -> assertThat(context).getFailure()
                .hasMessageContainingAll(type.getName() + ".work", method.getAnnotation(DistributedLock.class).name()));
    }

    @Test
    void urlIsRequired() {
        starter().withPropertyValues("holdfast.url=")
                .run(context -> assertThat(context).getFailure().hasMessageContaining("set holdfast.url"));
    }
}
