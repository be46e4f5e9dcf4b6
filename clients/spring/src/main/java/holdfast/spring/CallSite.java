package holdfast.spring;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** A method or a block that takes a lock. A {@link Hazard} fails a fenced call, and is otherwise logged once. */
final class CallSite {
    private static final Log LOG = LogFactory.getLog(CallSite.class);
    private static final int MAX_CALLERS = 256;
    private static final int FIRST_SAMPLES = 16;
    private static final int SAMPLE_INTERVAL = 64;

    /** Whether {@link #refuse} throws. */
    final boolean isStrict;

    private final String name;
    private final Set<Hazard> logged = ConcurrentHashMap.newKeySet();
    private final Set<String> callers = ConcurrentHashMap.newKeySet();
    private final AtomicInteger calls = new AtomicInteger();

    CallSite(String name, boolean isStrict) {
        this.name = name;
        this.isStrict = isStrict;
    }

    void refuse(Hazard hazard, Object... details) {
        if (isStrict) {
            throw new IllegalStateException(name + " cannot be fenced: " + hazard.describe(details)
                    + ". (holdfast.strict-fencing=false turns this error into a warning.)");
        }
        warn(hazard, details);
    }

    void warn(Hazard hazard, Object... details) {
        if (logged.add(hazard)) {
            LOG.warn("Check the lock of " + name + ": " + hazard.describe(details) + ". This is logged only once.");
        }
    }

    boolean hasLogged(Hazard hazard) {
        return logged.contains(hazard);
    }

    /**
     * Whether this call should spend a query on finding a warning. The first calls do, and the first one from each
     * transactional method, so that tests show it. {@code caller} may be null.
     */
    boolean takeSample(String caller) {
        int count = calls.getAndIncrement();
        boolean isNew = caller != null && callers.size() < MAX_CALLERS && callers.add(caller);
        return isNew || count >= 0 && count < FIRST_SAMPLES || count % SAMPLE_INTERVAL == 0;
    }
}
