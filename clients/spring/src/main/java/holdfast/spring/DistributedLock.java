package holdfast.spring;

import holdfast.lock.LockException;
import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import java.util.concurrent.CompletableFuture;

/**
 * Runs a method of a bean under a lock, which outlasts the method's transaction and that of its caller. A lock that is
 * known to be lost rolls the transaction back with {@link LockException.Lost}.
 *
 * <p>The lock is reentrant in its thread. If the method returns a {@link CompletableFuture}, the lock lasts until that
 * completes. {@link CurrentLock} has the token. As with {@code @Transactional}, a call on {@code this} takes no lock.
 *
 * <p>A call that the lock cannot guard fails with {@link IllegalStateException}, which names the remedy.
 *
 * <p>A duration is written as {@code 500ms}, {@code 5s}, {@code PT5S} or {@code ${a.property}}.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
public @interface DistributedLock {
    /**
     * Expressions such as {@code "'orders:' + #id"}. Each gives a key, or a collection or an array of keys. The call
     * takes all keys or none.
     */
    String[] key();

    /** The tag of the meters, and the end of the owner on the server. By default {@code Class.method}. */
    String name() default "";

    /** Makes the call a reader, which holds the lock together with other readers. */
    boolean shared() default false;

    /** Makes the lock a semaphore with at most so many holders. */
    int limit() default 0;

    /** The timeout of the wait. By default {@code holdfast.wait-for} or none; {@link OnBusy#SKIP} makes one attempt. */
    String waitFor() default "";

    /** What happens if the lock is still busy at the end of the wait. */
    OnBusy onBusy() default OnBusy.THROW;

    /** The lease: how long the lock outlives a holder that has crashed. By default {@code holdfast.ttl}. */
    String ttl() default "";

    /** The lock stays on the server for this long after the grant, also if the method returns earlier. */
    String holdAtLeast() default "";

    /** The lock is lost this long after the grant, also if the method still runs. */
    String holdAtMost() default "";

    /**
     * Lets the database refuse the commit once a later holder has begun. It needs an exclusive lock,
     * {@code @Transactional}, and the table {@code holdfast_fence}.
     */
    boolean fenced() default false;
}
