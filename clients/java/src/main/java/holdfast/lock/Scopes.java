package holdfast.lock;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Function;

/** Runs work under a hold, and always releases it. An error of the work wins over a loss. */
final class Scopes {
    private Scopes() {}

    static <T, E extends Exception> T run(Hold hold, LockedWork<T, E> work) throws E {
        T result;
        try {
            result = work.run(hold);
        } catch (Throwable error) {
            try {
                hold.finish();
            } catch (LockException lost) {
                error.addSuppressed(lost);
            }
            throw error;
        }
        hold.finish();
        return result;
    }

    /** No step depends on the returned future, so its cancellation cannot skip the release. */
    static <T> CompletableFuture<T> runAsync(
            CompletableFuture<Hold> grant, Function<Hold, ? extends CompletionStage<T>> work) {
        CompletableFuture<T> result = new CompletableFuture<>();
        result.whenComplete((value, error) -> {
            if (!grant.isDone()) {
                grant.cancel(false);
            }
        });
        grant.whenComplete((hold, refusal) -> {
            if (refusal != null) {
                result.completeExceptionally(refusal);
            } else if (result.isDone()) {
                hold.lease.abandon();
            } else {
                CompletableFuture.completedFuture(hold).thenCompose(work).whenComplete((value, error) ->
                        hold.finishAsync().whenComplete((_, lost) ->
                                Loop.complete(result, value, error == null ? lost : error)));
            }
        });
        return result;
    }
}
