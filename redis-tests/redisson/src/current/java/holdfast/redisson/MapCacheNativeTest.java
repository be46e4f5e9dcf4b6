package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.Instant;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import org.junit.jupiter.api.Test;
import org.redisson.api.RMapCacheNative;

/** RMapCacheNative, whose entries are hash fields that the server expires. */
class MapCacheNativeTest extends OnServer {
    private static final Duration HOUR = Duration.ofHours(1);

    private final String name = fresh("native");
    private final RMapCacheNative<String, String> map = mine.getMapCacheNative(name);
    private final RMapCacheNative<String, String> same = theirs.getMapCacheNative(name);

    @Test
    void only_entries_with_a_ttl_expire() throws Exception {
        assertNull(map.put("kept", "1"));
        assertNull(map.put("long", "2", HOUR));
        assertTrue(map.fastPut("short", "3", Duration.ofMillis(100)));
        map.putAll(Map.of("a", "4", "b", "5"), Duration.ofMillis(100));
        Time.until("the entries expire", 5_000, () -> same.size() == 2);
        assertEquals(Map.of("kept", "1", "long", "2"), same.readAllMap());
        assertEquals(Set.of("kept", "long"), new HashSet<>(same.keySet()));
        assertNull(same.putIfAbsent("short", "6", HOUR));
        assertFalse(map.fastPutIfAbsent("short", "7", HOUR));
    }

    @Test
    void a_ttl_can_be_read_changed_and_removed() {
        map.putAll(Map.of("a", "1", "b", "2"));
        assertEquals(-1, same.remainTimeToLive("a"));
        assertEquals(-2, same.remainTimeToLive("none"));
        assertTrue(map.expireEntry("a", HOUR));
        assertFalse(map.expireEntryIfNotSet("a", HOUR.multipliedBy(5)));
        assertFalse(map.expireEntryIfGreater("a", Duration.ofMinutes(1)));
        assertTrue(map.expireEntryIfLess("a", Duration.ofMinutes(30)));
        Time.assertBetween(1_700_000, 1_800_000, same.remainTimeToLive("a"), "the TTL");
        assertEquals(2, map.expireEntries(Set.of("a", "b", "none"), Instant.now().plus(HOUR)));
        assertTrue(same.clearExpire("a"));
        assertEquals(-1, map.remainTimeToLive("a"));
        assertTrue(map.remainTimeToLive("b") > 0);
    }

    @Test
    void the_map_ends_with_its_last_entry() throws Exception {
        map.put("only", "1", Duration.ofMillis(100));
        Time.until("the map is deleted", 5_000, () -> !same.isExists());
    }
}
