package holdfast.lock;

import java.util.concurrent.TimeUnit;

/** A time on two clocks: the monotonic one stops while the machine is suspended, and the other can step back. */
record Moment(long nanos, long unixMillis) {
    static Moment now() {
        return new Moment(System.nanoTime(), System.currentTimeMillis());
    }

    long elapsedMillis() {
        return Math.max(monotonicMillis(), System.currentTimeMillis() - unixMillis);
    }

    /** The part of the elapsed time that timers have counted. */
    long monotonicMillis() {
        return TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - nanos);
    }
}
