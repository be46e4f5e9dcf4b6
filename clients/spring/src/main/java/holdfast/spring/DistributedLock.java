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
 * <p>{@link CurrentLock} has the token. An interrupt ends the wait with
 * {@link java.util.concurrent.CancellationException}.
 *
 * <p>As with {@code @Transactional}, a call on {@code this} would bypass Spring's proxy. The application therefore
 * fails to start if a bean can reach its own locked method in that way, or if that method is a lifecycle callback. Use
 * {@link LockTemplate} inside the method, or call it through a {@code @Lazy @Autowired} field of the bean's own type.
 *
 * <p>The lock is reentrant in its thread, and a key that the thread already holds keeps its lease and hold times. A
 * writer can also read, but a reader that asks to write gets {@link LockException.Deadlock}.
 *
 * <p>If the method returns a {@link CompletableFuture} or a {@code CompletionStage}, the lock lasts until that
 * completes, even if the caller cancels it, and the future carries any {@link LockException}. The wait blocks the
 * caller unless the method is {@code @Async}.
 *
 * <p>A lock that outlasts its nested call ends without the thread, so it causes no {@code Deadlock}. While
 * {@link #holdAtLeast} keeps such a lock, a real deadlock of that thread is reported only after the lock has expired. A
 * wait that begins while a future keeps a lock of a synchronous call never gets {@code Deadlock}.
 *
 * <p>A loss that only the release finds is thrown if the method has no transaction of its own. After a commit, it is
 * logged and counted. Once a loss is known, further attempts of Spring Retry throw it without running the method.
 *
 * <p>A call that the lock cannot guard fails with {@link IllegalStateException}, which names the remedy. The
 * application fails to start if an expression uses an unknown name, the method is private, static or final,
 * {@link OnBusy#SKIP} is used with a primitive result, or a fence could not work. It also fails if the work would
 * continue after the method returns: with {@code Mono}, {@code Flux}, a plain {@code Future}, {@code Stream},
 * {@code DeferredResult} or a suspending function.
 *
 * <p>A duration is written as {@code 500ms}, {@code 5s}, {@code PT5S} or {@code ${a.property}}.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
public @interface DistributedLock {
    /**
     * Expressions such as {@code "'orders:' + #id"}. Each gives a key, or a collection or an array of keys. The call
     * takes all keys or none. {@code #p0} is the first argument, and arguments are never evaluated as expressions. An
     * empty key, a null in a key, or an object without its own {@code toString()} causes an
     * {@link IllegalArgumentException}.
     */
    String[] key();

    /**
     * The tag of the meters, and the end of the owner on the server. By default {@code Class.method}. Nested locks
     * share the outermost owner.
     */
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
