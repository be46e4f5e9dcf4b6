package holdfast.lock;

/**
 * One call for a lock.
 *
 * @param thread the thread that alone can release the lock, or null
 */
record Request(Claim claim, LockOptions options, Style style, Thread thread, Moment began) {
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

    long millisUntilLimit() {
        return options.waitMillis - began.monotonicMillis();
    }
}
