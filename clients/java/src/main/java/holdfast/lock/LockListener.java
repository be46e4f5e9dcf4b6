package holdfast.lock;

/** Follows the locks of a client, for example for metrics. Its exceptions are logged, and affect no lock. */
@FunctionalInterface
public interface LockListener {
    /** One thread of the client delivers all events in their order. A slow listener delays only later events. */
    void onEvent(LockEvent event);

    /** Runs in the thread that releases {@code hold}, before the release is sent. So it sees that thread's context. */
    default void beforeRelease(Hold hold) {}
}
