package holdfast.lock;

import io.lettuce.core.RedisCommandExecutionException;
import java.util.concurrent.TimeoutException;
import java.util.stream.Stream;

/** What the exceptions of Lettuce mean for a lock. The predicates are false for null. */
final class Errors {
    private Errors() {}

    static LockException classify(Throwable error) {
        if (error instanceof LockException known) {
            return known;
        } else if (isTemporary(error)) {
            return new LockException.Unavailable(error);
        } else if (isReply(error, "NOAUTH", "WRONGPASS", "NOPERM", "DENIED")) {
            return new LockException.Denied(reply(error), error);
        } else if (isReply(error, "WRONGTYPE")) {
            return new LockException.WrongType(error);
        } else if (isReply(error, "ERR unknown command")) {
            return new LockException.NotHoldfast(error);
        }
        return new LockException(reply(error), error);
    }

    /** Whether another node, or a later attempt, may succeed. */
    static boolean isTemporary(Throwable error) {
        if (!isFromServer(error)) {
            return error != null && !(error instanceof LockException);
        }
        return isReply(error, "READONLY", "LOADING", "BUSY ", "CLUSTERDOWN", "MASTERDOWN", "TRYAGAIN", "NOREPLICAS",
                "ERR max number of clients");
    }

    /** Whether the server is too old for QUEUE, or the user may not use its channel. */
    static boolean refusesQueue(Throwable error) {
        return isReply(error, "ERR syntax error", "ERR 'queue' needs feature level")
                || isReply(error, "NOPERM") && reply(error).contains("channels");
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

    /** The cause of a failed future, with the stack of the caller. */
    static RuntimeException rethrown(Exception wrapper) {
        if (wrapper.getCause() instanceof LockException cause) {
            cause.fillInStackTrace();
            return cause;
        }
        return new IllegalStateException(wrapper.getCause());
    }

    /** The error reply of a server, which is among the causes if it ended a login; otherwise empty. */
    private static String reply(Throwable error) {
        for (Throwable cause = error; cause != null; cause = cause.getCause()) {
            if (cause instanceof RedisCommandExecutionException) {
                return String.valueOf(cause.getMessage());
            }
        }
        return "";
    }
}
