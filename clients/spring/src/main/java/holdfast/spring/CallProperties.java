package holdfast.spring;

import java.time.Duration;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.Ordered;
import org.springframework.core.env.Environment;
import org.springframework.util.Assert;

/**
 * The properties {@code holdfast.*} that apply to locked calls. They are bound by hand, because advisors and
 * post-processors need them before Boot binds {@link HoldfastProperties}.
 *
 * @param waitFor null for no timeout
 */
record CallProperties(Duration waitFor, boolean strictFencing, int order) {
    /** Inside Spring Security, and around retries, transactions and caches. An odd number avoids a tie. */
    private static final int DEFAULT_ORDER = Ordered.LOWEST_PRECEDENCE - 137;

    CallProperties {
        Assert.state(waitFor == null || !waitFor.isNegative(), "holdfast.wait-for is negative");
        Assert.state(order < Ordered.LOWEST_PRECEDENCE, "holdfast.order must be below " + Ordered.LOWEST_PRECEDENCE);
    }

    static CallProperties of(Environment environment) {
        Binder binder = Binder.get(environment);
        return new CallProperties(binder.bind("holdfast.wait-for", Duration.class).orElse(null),
                binder.bind("holdfast.strict-fencing", Boolean.class).orElse(true),
                binder.bind("holdfast.order", Integer.class).orElse(DEFAULT_ORDER));
    }
}
