package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.redisson.api.RStream;
import org.redisson.api.stream.*;

/** Streams and their consumer groups. */
class StreamTest extends OnServer {
    private final String name = fresh("stream");
    private final RStream<String, String> stream = mine.getStream(name);
    private final RStream<String, String> same = theirs.getStream(name);

    private StreamMessageId add(String value) {
        return stream.add(StreamAddArgs.entry("field", value));
    }

    @Test
    void entries_are_read_in_order_and_trimmed() {
        StreamMessageId first = add("a");
        StreamMessageId second = add("b");
        StreamMessageId third = add("c");
        var later = same.read(StreamReadArgs.greaterThan(first));
        assertEquals(List.of(second, third), List.copyOf(later.keySet()));
        assertEquals(Map.of("field", "b"), later.get(second));
        assertEquals(1, stream.remove(second));
        assertEquals(1, stream.trim(StreamTrimArgs.maxLen(1).noLimit()));
        assertEquals(1, same.size());
        assertEquals(third, same.getInfo().getFirstEntry().getId());
    }

    @Test
    void consumer_waits_until_another_client_adds_an_entry() throws Exception {
        stream.createGroup(StreamCreateGroupArgs.name("group").makeStream());
        var args = StreamReadGroupArgs.neverDelivered().timeout(Duration.ofSeconds(60));
        var reader = OtherThread.start(() -> same.readGroup("group", "consumer", args));
        Time.sleep(200);
        assertFalse(reader.done());
        StreamMessageId id = add("a");
        assertEquals(Map.of(id, Map.of("field", "a")), reader.get(10_000));
    }

    @Test
    void entry_stays_pending_until_a_consumer_acknowledges_it() {
        stream.createGroup(StreamCreateGroupArgs.name("group").makeStream());
        StreamMessageId first = add("a");
        StreamMessageId second = add("b");
        assertEquals(2, stream.readGroup("group", "one", StreamReadGroupArgs.neverDelivered()).size());
        assertEquals(1, stream.ack("group", first));
        assertTrue(same.claim("group", "two", 1, TimeUnit.HOURS, second).isEmpty());
        var claimed = same.autoClaim("group", "two", 0, TimeUnit.MILLISECONDS, StreamMessageId.MIN, 10);
        assertEquals(Set.of(second), claimed.getMessages().keySet());
        assertEquals(Map.of("two", 1L), stream.getPendingInfo("group").getConsumerNames());
        assertEquals(1, stream.listGroups().get(0).getPending());
        assertEquals(List.of("one", "two"), stream.listConsumers("group").stream().map(it -> it.getName()).toList());
    }
}
