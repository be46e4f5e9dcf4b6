package holdfast.spring;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** A method or a block that takes a lock. A {@link Hazard} fails its call, unless the application has opted out. */
final class CallSite {
    private static final Log LOG = LogFactory.getLog(CallSite.class);

    private final String name;
    private final boolean isStrict;
    private final Set<Hazard> logged = ConcurrentHashMap.newKeySet();

    CallSite(String name, CallProperties properties) {
        this.name = name;
        this.isStrict = properties.strictFencing();
    }

    void refuse(Hazard hazard, Object... details) {
        if (isStrict) {
            throw new IllegalStateException(describe(hazard, details)
                    + " (holdfast.strict-fencing=false turns this error into a warning.)");
        }
        warn(hazard, details);
    }

    /** The error for a hazard from which no application can opt out, because the method would have no lock at all. */
    IllegalStateException failure(Hazard hazard, Object... details) {
        return new IllegalStateException(describe(hazard, details));
    }

    void warn(Hazard hazard, Object... details) {
        if (logged.add(hazard)) {
            LOG.warn(describe(hazard, details) + " This is logged only once.");
        }
    }

    private String describe(Hazard hazard, Object... details) {
        return "Check the lock of " + name + ": " + hazard.describe(details) + ".";
    }
}
