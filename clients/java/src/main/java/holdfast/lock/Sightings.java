package holdfast.lock;

import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;

/** Finds out who holds a lock shortly before a wait for it ends, so that the error can say it without a delay. */
final class Sightings {
    /** How long before its timeout a wait asks. Other waits share the answer for as long: it lists the whole queue. */
    static final long LEAD_MILLIS = 250;
    private static final int MAX_KEYS = 8;

    private final Loop loop;
    private final Pipeline via;
    private final Map<String, Sighting> recent = new HashMap<>();
    /** Each refusal would add to the ACL log. */
    private boolean isDenied;

    /** The holders of one key. It has none until the reply. */
    static final class Sighting {
        private final String key;
        private final Moment asked = Moment.now();
        private List<Holder> holders = List.of();

        private Sighting(String key) {
            this.key = key;
        }

        private String describe() {
            String others = holders.size() > 1 ? " and " + (holders.size() - 1) + " more" : "";
            double seconds = (holders.getFirst().held().toMillis() + asked.elapsedMillis()) / 1000.0;
            String owner = holders.getFirst().owner();
            return String.format(Locale.ROOT, "%s is held by %s%s, for %.1f s", key, owner, others, seconds);
        }
    }

    Sightings(Loop loop, Pipeline via) {
        this.loop = loop;
        this.via = via;
    }

    /** The error at the end of a wait, with a holder if one is known. */
    static LockException busy(Claim claim, List<Sighting> sightings) {
        return sightings.stream().filter(sighting -> !sighting.holders.isEmpty()).findFirst()
                .map(sighting -> new LockException.Busy(claim.keys(), sighting.describe()))
                .orElseGet(() -> new LockException.Busy(claim.keys()));
    }

    List<Sighting> of(Claim claim) {
        return claim.keys().stream().limit(isDenied ? 0 : MAX_KEYS)
                .map(key -> recent.computeIfAbsent(key, this::ask)).toList();
    }

    private Sighting ask(String key) {
        Sighting sighting = new Sighting(key);
        Pipeline.Pending pending = via.send(() -> List.of("LOCKS", "GET", key), 0, reply -> {
            if (reply.error() == null) {
                sighting.holders = Holder.listOf(reply.values());
            }
            isDenied |= Errors.isReply(reply.error(), "NOPERM");
        });
        loop.after(LEAD_MILLIS, () -> {
            pending.withdraw();
            recent.remove(key);
        });
        return sighting;
    }
}
