package holdfast.spring;

import java.util.Set;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;
import java.util.stream.Stream;
import org.springframework.core.ReactiveAdapterRegistry;

/** Knows the results whose work goes on after the return, with no end that the lock could wait for. */
final class Results {
    private static final Set<String> UNFINISHED = Set.of(
            "java.util.concurrent.Future",
            "java.util.concurrent.CompletionStage",
            "java.util.concurrent.Callable",
            "java.util.concurrent.Flow$Publisher",
            "java.util.stream.BaseStream",
            "org.springframework.web.context.request.async.DeferredResult",
            "org.springframework.web.context.request.async.WebAsyncTask",
            "org.springframework.web.servlet.mvc.method.annotation.ResponseBodyEmitter",
            "org.springframework.web.servlet.mvc.method.annotation.StreamingResponseBody");
    private static final ClassValue<Boolean> IS_UNFINISHED = new ClassValue<>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
            return UNFINISHED.contains(type.getName())
                    || ReactiveAdapterRegistry.getSharedInstance().getAdapter(type) != null
                    || type.getSuperclass() != null && get(type.getSuperclass())
                    || Stream.of(type.getInterfaces()).anyMatch(this::get);
        }
    };

    private Results() {}

    static boolean isUnfinished(Class<?> type) {
        return IS_UNFINISHED.get(type);
    }

    /** For what the declared type has not shown. A lock waits for a {@link CompletionStage}, but a fence cannot. */
    static void check(Object result, LockPolicy policy) {
        if (result == null || policy.isAsync() || !isUnfinished(result.getClass())
                || result instanceof Future<?> future && future.isDone()
                || result instanceof CompletionStage && policy.database() == null) {
            return;
        }
        policy.site().refuse(Hazard.UNFINISHED_RESULT, result.getClass().getName());
    }
}
