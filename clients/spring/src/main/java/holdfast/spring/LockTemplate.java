package holdfast.spring;

import java.util.Arrays;
import java.util.Collection;

/**
 * Does what {@link DistributedLock} does, for a block of code. It is thread-safe.
 *
 * <pre>{@code
 * locks.lock("orders:" + id).waitFor(Duration.ofSeconds(5)).fenced().run(() -> pay(id));
 * }</pre>
 */
public class LockTemplate {
    private final LockRunner runner;

    LockTemplate(LockRunner runner) {
        this.runner = runner;
    }

    /** Describes a call that takes all {@code keys} or none. */
    public LockCall lock(String... keys) {
        return lock(Arrays.asList(keys));
    }

    /** Describes a call that takes all {@code keys} or none. */
    public LockCall lock(Collection<String> keys) {
        return new LockCall(runner, Keys.of(keys));
    }
}
