package holdfast.lock;

import java.util.List;
import java.util.Objects;

/** Why a lock was not taken, kept or released. Other errors of the server, such as OOM, have no subclass. */
public sealed class LockException extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** The constructors are public for tests of code that takes locks. {@code cause} may be null. */
    public LockException(String message, Throwable cause) {
        super(message, cause);
    }

    /** Another owner held the lock until the end of the wait. The message names it, if the user may see that. */
    public static final class Busy extends LockException {
        private static final long serialVersionUID = 1;

        /** For a request for {@code keys}. */
        public Busy(List<String> keys) {
            super("the lock " + keys + " is busy", null);
        }

        Busy(List<String> keys, String holder) {
            super("the lock " + keys + " is busy: " + holder, null);
        }
    }

    /** The lock was lost before its release, so another owner may have worked at the same time. */
    public static final class Lost extends LockException {
        private static final long serialVersionUID = 1;

        /** Why the lock was lost. */
        private final LossReason reason;

        /** For a hold of {@code keys}. */
        public Lost(List<String> keys, LossReason reason) {
            super("the lock " + keys + " was lost: " + reason, null);
            this.reason = Objects.requireNonNull(reason);
        }

        /** Why the lock was lost. */
        public LossReason reason() {
            return reason;
        }
    }

    /** The request would wait for a lock that encloses it, or for an owner that waits for the caller. */
    public static final class Deadlock extends LockException {
        private static final long serialVersionUID = 1;

        /** For an enclosing hold of {@code keys}. */
        public Deadlock(List<String> keys) {
            super("deadlock: an enclosing lock holds " + keys, null);
        }

        /** With the error that the server has sent, which describes the cycle. */
        public Deadlock(String reply, Throwable cause) {
            super(reply, cause);
        }
    }

    /** No node with a leader has answered in time. */
    public static final class Unavailable extends LockException {
        private static final long serialVersionUID = 1;

        /** With the last failure, or null. */
        public Unavailable(Throwable cause) {
            super("no server: " + Errors.describe(cause), cause);
        }
    }

    /** The login has failed, or the user lacks a right. */
    public static final class Denied extends LockException {
        private static final long serialVersionUID = 1;

        /** With the error that the server has sent. */
        public Denied(String reply, Throwable cause) {
            super("access denied: " + reply, cause);
        }
    }

    /** The key holds data instead of a lock. */
    public static final class WrongType extends LockException {
        private static final long serialVersionUID = 1;

        /** With the exception of Lettuce, or null. */
        public WrongType(Throwable cause) {
            super("the key holds data", cause);
        }
    }

    /** The server does not know the commands of holdfast. */
    public static final class NotHoldfast extends LockException {
        private static final long serialVersionUID = 1;

        /** With the exception of Lettuce, or null. */
        public NotHoldfast(Throwable cause) {
            super("this server is not holdfast, and this library works only with holdfast", cause);
        }
    }

    /** The client or the observer is closed. */
    public static final class Closed extends LockException {
        private static final long serialVersionUID = 1;

        /** Without a cause. */
        public Closed() {
            super("the client or the observer is closed", null);
        }
    }
}
