package holdfast.lock;

import io.lettuce.core.RedisCommandExecutionException;
import io.lettuce.core.RedisCommandTimeoutException;
import io.lettuce.core.RedisException;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeoutException;
import java.util.stream.Stream;

/** What the exceptions of Lettuce mean for a lock. The predicates are false for null. */
final class Errors {
    private Errors() {}

    /** Null for null. */
    static LockException classify(Throwable error) {
        if (error == null || error instanceof LockException) {
            return (LockException) error;
        } else if (isDefect(error)) {
            return internal(error);
        } else if (isTemporary(error)) {
            return new LockException.Unavailable(error);
        } else if (isDenial(error)) {
            return new LockException.Denied(reply(error), error);
        } else if (isReply(error, "WRONGTYPE")) {
            return new LockException.WrongType(error);
        } else if (isDeadlock(error)) {
            return new LockException.Deadlock(reply(error), error);
        } else if (isReply(error, "ERR unknown command")) {
            return new LockException.NotHoldfast(error);
        }
        return new LockException(reply(error), error);
    }

    /** Whether another node, or a later attempt, may succeed. */
    static boolean isTemporary(Throwable error) {
        if (!isFromServer(error)) {
            return error != null && !(error instanceof LockException) && !isDefect(error);
        }
        return isReply(error, "READONLY", "LOADING", "BUSY ", "CLUSTERDOWN", "MASTERDOWN", "TRYAGAIN", "NOREPLICAS",
                "ERR max number of clients");
    }

    /** Whether the user may not use the channel of QUEUE. */
    static boolean refusesQueue(Throwable error) {
        return isReply(error, "NOPERM") && reply(error).contains("channels");
    }

    static boolean isDeadlock(Throwable error) {
        return isReply(error, "DEADLOCK");
    }

    static boolean refusesLogin(Throwable error) {
        return isReply(error, "NOAUTH", "WRONGPASS", "DENIED");
    }

    static boolean isDenial(Throwable error) {
        return refusesLogin(error) || isReply(error, "NOPERM");
    }

    static boolean isTimeout(Throwable error) {
        return error instanceof TimeoutException || find(error, RedisCommandTimeoutException.class) != null;
    }

    static boolean isFromServer(Throwable error) {
        return !reply(error).isEmpty();
    }

    static boolean isReply(Throwable error, String... prefixes) {
        return error != null && Stream.of(prefixes).anyMatch(reply(error)::startsWith);
    }

    static TimeoutException timedOut() {
        return new TimeoutException("no reply in time");
    }

    static RedisException disconnected() {
        return new RedisException("the connection was closed");
    }

    static LockException internal(Throwable cause) {
        return new LockException("internal error: " + cause, cause);
    }

    /** The messages of the error and of its causes. Lettuce names a refused certificate only in these. */
    static String describe(Throwable error) {
        return Stream.iterate(error, Objects::nonNull, Throwable::getCause)
                .map(Throwable::getMessage)
                .filter(Objects::nonNull)
                .reduce((text, next) -> text.contains(next) ? text : text + ": " + next)
                .orElse("the connection was closed");
    }

    /** Waits for the result, also if the thread is interrupted. */
    static <T> T join(CompletableFuture<T> future) {
        try {
            return future.join();
        } catch (CompletionException failed) {
            throw rethrown(failed);
        }
    }

    /** The cause of a failed future, with the stack of the caller. */
    static RuntimeException rethrown(Exception wrapper) {
        if (wrapper.getCause() instanceof LockException cause) {
            cause.fillInStackTrace();
            return cause;
        }
        return internal(wrapper.getCause());
    }

    /** The error reply of a server, which is among the causes if it ended a login; otherwise empty. */
    private static String reply(Throwable error) {
        Throwable reply = find(error, RedisCommandExecutionException.class);
        return reply == null ? "" : String.valueOf(reply.getMessage());
    }

    /** Whether the cause is in this JVM, such as jars that do not fit together. */
    private static boolean isDefect(Throwable error) {
        return find(error, LinkageError.class) != null
                || error instanceof NullPointerException || error instanceof ClassCastException;
    }

    private static Throwable find(Throwable error, Class<? extends Throwable> kind) {
        Throwable cause = error;
        while (cause != null && !kind.isInstance(cause)) {
            cause = cause.getCause();
        }
        return cause;
    }
}
