/**
 * Locks, semaphores and leader election on a holdfast server. Begin with {@link holdfast.lock.LockClient}.
 *
 * <p>The library logs to the {@link java.lang.System.Logger} {@code holdfast.lock}, and is silent while all is well.
 */
package holdfast.lock;
