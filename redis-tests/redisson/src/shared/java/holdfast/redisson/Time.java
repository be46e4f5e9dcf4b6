package holdfast.redisson;

import java.util.concurrent.Callable;

/** Waits and measures with the monotonic clock. */
final class Time {
    /** How long the machine may pause. Far less than the default lease, so a missed release still fails. */
    private static final long PAUSE_MS = "no".equals(System.getenv("CHECK_SPEED")) ? 5_000 : 0;

    /** The start of a measurement. */
    record Since(long startNs) {
        long ms() {
            return (System.nanoTime() - startNs) / 1_000_000;
        }
    }

    private Time() {
    }

    static Since now() {
        return new Since(System.nanoTime());
    }

    /** The time limit for something that takes less than `ms` on an idle machine. */
    static long limit(long ms) {
        return ms + PAUSE_MS;
    }

    /** The least rest of a lease of which `ms` remain on an idle machine. */
    static long remaining(long ms) {
        return Math.max(1, ms - PAUSE_MS);
    }

    static void sleep(long ms) {
        try {
            Thread.sleep(ms);
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            throw new AssertionError("interrupted while sleeping");
        }
    }

    /** Checks every 5 ms until the condition is true. Fails with `what` after the limit. Returns the time in ms. */
    static long until(String what, long limitMs, Callable<Boolean> condition) throws Exception {
        Since start = now();
        while (!condition.call()) {
            if (start.ms() > limit(limitMs)) {
                throw new AssertionError("not within " + limit(limitMs) + " ms: " + what);
            }
            sleep(5);
        }
        return start.ms();
    }

    static void assertBetween(long low, long high, long value, String what) {
        if (value < low || value > high) {
            throw new AssertionError(what + " is " + value + ", expected " + low + ".." + high);
        }
    }
}
