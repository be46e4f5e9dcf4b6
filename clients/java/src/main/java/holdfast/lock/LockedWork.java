package holdfast.lock;

/**
 * Work with a result that runs under a lock.
 *
 * @param <T> its result
 * @param <E> the checked exception that it may throw
 */
@FunctionalInterface
public interface LockedWork<T, E extends Exception> {
    /** Does the work. The library releases {@code hold} afterwards. */
    T run(Hold hold) throws E;
}
