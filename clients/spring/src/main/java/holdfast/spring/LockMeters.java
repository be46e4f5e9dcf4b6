package holdfast.spring;

import holdfast.lock.LockEvent;
import holdfast.lock.LockException;
import holdfast.lock.LockListener;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.CopyOnWriteArrayList;

/** Records the events of the client. No tag contains a key, because the number of keys has no limit. */
final class LockMeters implements LockListener, MeterBinder {
    private final List<MeterRegistry> registries = new CopyOnWriteArrayList<>();

    @Override
    public void bindTo(MeterRegistry registry) {
        registries.add(registry);
    }

    @Override
    public void onEvent(LockEvent event) {
        String name = event.name().isEmpty() ? "unnamed" : event.name();
        boolean endsWait = event.kind() == LockEvent.Kind.GRANTED || event.kind() == LockEvent.Kind.REFUSED;
        for (MeterRegistry registry : registries) {
            registry.timer(endsWait ? "holdfast.lock.wait" : "holdfast.lock.hold", "name", name)
                    .record(event.duration());
            if (event.error() != null) {
                registry.counter(endsWait ? "holdfast.lock.refused" : "holdfast.lock.lost",
                        "name", name, "reason", reason(event.error())).increment();
            }
        }
    }

    private static String reason(RuntimeException error) {
        String word = error instanceof LockException.Lost lost
                ? lost.reason().name()
                : error.getClass().getSimpleName().replace("Exception", "");
        return word.toLowerCase(Locale.ROOT);
    }
}
