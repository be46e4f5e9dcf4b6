package holdfast.lock;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;

/**
 * An owner that holds a lock.
 *
 * @param owner its name on the server; in these libraries it has the host and the process id
 * @param token empty for a lock of a library without fencing tokens
 * @param held how long the key has been locked, for a shared lock also by earlier holders
 * @param left the rest of its lease; empty if the lock never expires
 */
public record Holder(String owner, OptionalLong token, Duration held, Optional<Duration> left) {
    /** Reads the flattened reply of LOCKS GET. The name of a list has no value there: its maps follow. */
    static List<Holder> listOf(List<Object> reply) {
        Map<Object, Object> lock = new HashMap<>();
        List<Map<Object, Object>> holders = new ArrayList<>();
        Map<Object, Object> fields = lock;
        boolean isInHolders = false;
        for (Iterator<Object> values = reply.iterator(); values.hasNext();) {
            Object name = values.next();
            if (name.equals("waiting") || name.equals("holders")) {
                isInHolders = name.equals("holders");
                continue;
            }
            if (isInHolders && name.equals("owner")) {
                fields = new HashMap<>();
                holders.add(fields);
            }
            fields.putIfAbsent(name, values.next());
        }
        Duration held = duration(lock.get("held-ms")).orElse(Duration.ZERO);
        return holders.stream().map(holder -> new Holder(
                (String) holder.get("owner"),
                holder.get("token") instanceof Long token ? OptionalLong.of(token) : OptionalLong.empty(),
                held,
                duration(holder.get("left-ms")))).toList();
    }

    private static Optional<Duration> duration(Object value) {
        return value instanceof Long millis && millis >= 0 ? Optional.of(Duration.ofMillis(millis)) : Optional.empty();
    }
}
