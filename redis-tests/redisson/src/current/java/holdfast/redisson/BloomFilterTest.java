package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.redisson.api.RBloomFilter;

/** Bloom filters, which are bitmaps that scripts read and write. */
class BloomFilterTest extends OnServer {
    private final String name = fresh("bloom");
    private final RBloomFilter<String> filter = mine.getBloomFilter(name);
    private final RBloomFilter<String> same = theirs.getBloomFilter(name);

    private static List<String> words(String prefix, int count) {
        return IntStream.range(0, count).mapToObj(n -> prefix + n).toList();
    }

    @Test
    void clients_share_a_filter() {
        assertTrue(filter.tryInit(1_000_000, 0.01));
        assertFalse(same.tryInit(1_000_000, 0.01));
        assertEquals(filter.getSize(), same.getSize());
        assertFalse(same.contains("order-1"));
        assertTrue(filter.add("order-1"));
        assertFalse(same.add("order-1"));
        assertTrue(same.contains("order-1"));
        assertEquals(1, same.count());
        assertTrue(filter.delete());
        assertFalse(same.isExists());
    }

    @Test
    void full_filter_finds_all_its_elements_and_few_others() {
        filter.tryInit(500, 0.01);
        filter.add(words("added", 500));
        assertEquals(500, same.contains(words("added", 500)));
        long falsePositives = same.contains(words("other", 500));
        assertTrue(falsePositives < 25, falsePositives + " false positives");
        assertEquals(500, same.count(), 25);
    }
}
