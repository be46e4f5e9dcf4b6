package holdfast.spring;

import holdfast.lock.Hold;
import holdfast.lock.LockException;
import org.springframework.util.Assert;

/**
 * The lock of the innermost {@link DistributedLock} or {@link LockTemplate} call in this thread. Outside of such a
 * call, each method throws {@link IllegalStateException}.
 */
public final class CurrentLock {
    private CurrentLock() {}

    /** The fencing token of the first key. */
    public static long token() {
        return token(section().firstKey());
    }

    /** The fencing token of one of the call's keys. */
    public static long token(String key) {
        return section().grant(key).token(key);
    }

    /** Throws {@link LockException.Lost} unless all keys of the call are held. */
    public static void check() {
        section().check();
    }

    /** The hold of the first key, for {@link Hold#lost} and for other threads. Do not close it. */
    public static Hold hold() {
        Section section = section();
        return section.grant(section.firstKey()).hold;
    }

    private static Section section() {
        Section section = Section.innermost();
        Assert.state(section != null, "this thread is in no call of @DistributedLock or LockTemplate");
        return section;
    }
}
