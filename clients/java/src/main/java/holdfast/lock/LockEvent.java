package holdfast.lock;

import java.time.Duration;
import java.util.List;
import java.util.Optional;

/**
 * The end of a wait or of a hold. Each request is granted or refused, and each hold is released or lost.
 *
 * @param kind what has happened
 * @param name from {@link LockOptions#named}; empty without one
 * @param keys with the prefix of the client
 * @param owner the name of the request on the server
 * @param duration of the wait, or of the hold
 * @param error why the request was refused, or a {@link LockException.Lost}; otherwise null
 */
public record LockEvent(
        Kind kind, String name, List<String> keys, String owner, Duration duration, RuntimeException error) {

    /** Why the lock was lost; empty for the other kinds. */
    public Optional<LossReason> reason() {
        return error instanceof LockException.Lost lost ? Optional.of(lost.reason()) : Optional.empty();
    }

    /** What has happened. */
    public enum Kind {
        /** A wait has ended with the lock. */
        GRANTED,
        /** A wait has ended without the lock: it was busy, or the request has failed or was cancelled. */
        REFUSED,
        /** The holder has released the lock. */
        RELEASED,
        /** The lock was lost before its release. */
        LOST
    }
}
