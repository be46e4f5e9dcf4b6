package holdfast.lock;

/**
 * One call for a lock.
 *
 * @param thread the thread that alone can release the lock, or null
 */
record Request(Claim claim, Owner owner, LockOptions options, Style style, Thread thread, Moment began) {
    /** How the caller waits and releases. */
    enum Style {
        /** The thread that waits also releases. */
        SCOPED,
        /** A thread waits, and any thread may release. */
        HANDLE,
        /** Like a handle, but a long wait is normal. */
        CAMPAIGN,
        /** No thread waits. */
        ASYNC
    }

    boolean mayWait() {
        return options.waitMillis > 0;
    }

    /** Whether it waits with NODEADLOCK. A wait with a timeout ends by itself, so its cycle is not certain. */
    boolean refusesDeadlock() {
        return options.waitMillis == LockOptions.UNLIMITED && options.companion != null
                && options.companion.lease.request.owner == owner;
    }

    long millisUntilLimit() {
        return options.waitMillis - began.monotonicMillis();
    }
}
