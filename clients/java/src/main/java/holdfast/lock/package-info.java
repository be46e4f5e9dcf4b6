/**
 * Locks, semaphores and leader election on a holdfast server. Begin with {@link holdfast.lock.LockClient}.
 *
 * <p>The library logs to the {@link java.lang.System.Logger} {@code holdfast.lock}, and is silent while all is well.
 * It warns if a thread ends without releasing its lock, which is then still renewed.
 *
 * <p>Each failure is a {@link holdfast.lock.LockException}, which your tests can also construct. An interrupt ends a
 * blocking wait, except in {@code lock()} and {@code tryLock()} of {@link holdfast.lock.FencedLock}.
 */
package holdfast.lock;
