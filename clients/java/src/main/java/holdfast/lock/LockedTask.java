package holdfast.lock;

/**
 * Work without a result that runs under a lock.
 *
 * @param <E> the checked exception that it may throw
 */
@FunctionalInterface
public interface LockedTask<E extends Exception> {
    /** Does the work. The library releases {@code hold} afterwards. */
    void run(Hold hold) throws E;
}
