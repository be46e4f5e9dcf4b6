package holdfast.spring;

import holdfast.lock.LockException;

/** What a call does if its lock is busy. All other failures, such as a missing server, are always thrown. */
public enum OnBusy {
    /** Throws {@link LockException.Busy}. Spring MVC answers with 409, unless you have a handler for it. */
    THROW,
    /** Does not run the method. The call returns null, an empty {@code Optional}, or a future of null. */
    SKIP
}
