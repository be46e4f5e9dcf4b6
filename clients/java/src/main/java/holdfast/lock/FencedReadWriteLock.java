package holdfast.lock;

import java.util.concurrent.locks.ReadWriteLock;

/**
 * Many readers or one writer, in the order of their requests. Both locks are reentrant.
 *
 * <p>A thread that has the write lock gets the read lock at once, and the key stays exclusive until it has left both.
 * A thread that has only the read lock cannot write: its wait fails with {@link LockException.Deadlock}.
 */
public final class FencedReadWriteLock implements ReadWriteLock {
    private final FencedLock readLock;
    private final FencedLock writeLock;

    FencedReadWriteLock(FencedLock readLock, FencedLock writeLock) {
        this.readLock = readLock;
        this.writeLock = writeLock;
    }

    @Override
    public FencedLock readLock() {
        return readLock;
    }

    @Override
    public FencedLock writeLock() {
        return writeLock;
    }
}
