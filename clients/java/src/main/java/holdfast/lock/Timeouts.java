package holdfast.lock;

import java.time.Duration;

/** How long a client waits for a reply, learned from earlier ones. */
final class Timeouts {
    private static final long MIN_PATIENCE_MILLIS = 300;
    private static final long MAX_PATIENCE_MILLIS = 2000;
    private static final long SLOW_LINK_MILLIS = 10;
    /** After timeouts, the limit grows up to this factor, so that a slow cluster still serves. */
    private static final int MAX_FACTOR = 3;
    /** The longer limit lasts this long after the last timeout. Under overload, each repetition adds to the load. */
    private static final long MEMORY_MILLIS = 30_000;

    private final long baseMillis;
    private double smoothedMillis;
    private int timeouts;
    private Moment lastTimeout;

    Timeouts(Duration base) {
        this.baseMillis = base.toMillis();
    }

    void replied(long millis) {
        smoothedMillis += (millis - smoothedMillis) / 8;
    }

    void timedOut() {
        timeouts++;
        lastTimeout = Moment.now();
    }

    /** Whether a wait for an earlier reply costs more than a larger batch saves. */
    boolean isLinkSlow() {
        return smoothedMillis > SLOW_LINK_MILLIS;
    }

    /** The silence after which the client asks the other nodes. */
    long patienceMillis() {
        return Math.clamp((long) (4 * smoothedMillis), MIN_PATIENCE_MILLIS, MAX_PATIENCE_MILLIS);
    }

    /** The silence after which the client replaces a connection. */
    long limitMillis() {
        if (timeouts > 0 && lastTimeout.monotonicMillis() > MEMORY_MILLIS) {
            timeouts = 0;
        }
        return afterTimeouts(timeouts);
    }

    long afterTimeouts(int count) {
        return Math.min(1 + count, MAX_FACTOR) * baseMillis;
    }
}
