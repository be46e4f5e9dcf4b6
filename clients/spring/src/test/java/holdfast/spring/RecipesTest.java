package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.spring.test.WithHoldfastServer;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.IntConsumer;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.cache.Cache;
import org.springframework.cache.concurrent.ConcurrentMapCache;
import org.springframework.context.annotation.Lazy;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;

/** The recipes of the guide, in a test as the guide shows it. redis-tests/spring compares the two texts. */
@EnabledIfEnvironmentVariable(named = "HOLDFAST_BIN", matches = ".+")
@WithHoldfastServer
@SpringBootTest(classes = {RecipesTest.Application.class, RecipesTest.Shop.class},
        webEnvironment = SpringBootTest.WebEnvironment.NONE,
        properties = {"holdfast.password=of production", "spring.main.banner-mode=off", "logging.level.root=warn",
            "spring.jpa.hibernate.ddl-auto=none", "spring.sql.init.mode=always",
            "spring.sql.init.schema-locations=classpath:holdfast/fence-${spring.sql.init.platform:h2}.sql"})
class RecipesTest {
    private static final int CALLERS = 8;

    @Autowired
    private Shop shop;
    @Autowired
    private JdbcTemplate jdbc;

    @EnableAutoConfiguration
    static class Application {}

    record Item(long article, int count) {}

    static class Shop {
        static final AtomicInteger LOADS = new AtomicInteger();

        private final Cache cache = new ConcurrentMapCache("prices");
        @Autowired
        private JdbcTemplate jdbc;
        @Autowired
        private LockTemplate locks;

        @DistributedLock(key = "#items.!['articles:' + article]", waitFor = "30s", fenced = true)
        @Transactional
        public void order(List<Item> items) {
            for (Item item : items) {
                int left = jdbc.queryForObject("SELECT amount FROM stock WHERE id = ?", Integer.class, item.article());
                if (left < item.count()) {
                    throw new IllegalStateException("sold out");
                }
                jdbc.update("UPDATE stock SET amount = ? WHERE id = ?", left - item.count(), item.article());
            }
        }

        @DistributedLock(key = "'payments:' + #id", waitFor = "30s", fenced = true)
        @Transactional
        public void paid(long id) {
            if (jdbc.queryForObject("SELECT state FROM payment WHERE id = ?", String.class, id).equals("open")) {
                jdbc.update("UPDATE payment SET state = 'paid' WHERE id = ?", id);
                jdbc.update("INSERT INTO parcel (payment) VALUES (?)", id);
            }
        }

        @DistributedLock(key = "'forms:' + #formId", waitFor = "30s", fenced = true)
        @Transactional
        public void submit(String formId, String text) {
            if (jdbc.queryForList("SELECT 1 FROM review WHERE form = ?", formId).isEmpty()) {
                validate(text);
                jdbc.update("INSERT INTO review (form, body) VALUES (?, ?)", formId, text);
            }
        }

        @Lazy @Autowired
        private Shop self;

        public void allPaid(List<Long> ids) {
            ids.forEach(id -> self.paid(id));
        }

        public void restock(long id) {
            locks.lock("articles:" + id).fenced().run(() -> {
                int left = jdbc.queryForObject("SELECT amount FROM stock WHERE id = ?", Integer.class, id);
                jdbc.update("UPDATE stock SET amount = ? WHERE id = ?", left + 1, id);
            });
        }

        public void restockAll(List<Long> ids) {
            ids.forEach(this::restock);
        }

        public String price(long id) {
            String cached = cache.get(id, String.class);
            return cached != null ? cached : locks.lock("prices:" + id).call(() -> {
                String price = cache.get(id, String.class);
                if (price == null) {
                    price = loadPrice(id);
                    cache.put(id, price);
                }
                return price;
            });
        }

        private static void validate(String text) {
            if (text.isBlank()) {
                throw new IllegalArgumentException("no text");
            }
        }

        private static String loadPrice(long id) {
            LOADS.incrementAndGet();
            return id + ".99";
        }
    }

    @Test
    void cartsInAnyOrderSellExactlyTheStock() {
        create("stock (id INT PRIMARY KEY, amount INT)");
        jdbc.update("INSERT INTO stock VALUES (0, ?), (1, ?)", CALLERS, CALLERS + 1);
        together(caller -> shop.order(List.of(new Item(caller % 2, 1), new Item(1 - caller % 2, 1))));
        assertThatThrownBy(() -> shop.order(List.of(new Item(1, 1), new Item(0, 1)))).hasMessage("sold out");
        assertThat(jdbc.queryForList("SELECT amount FROM stock ORDER BY id", Integer.class)).containsExactly(0, 1);
    }

    @Test
    void repeatedCallbackShipsOnce() {
        create("payment (id INT PRIMARY KEY, state VARCHAR(9))");
        create("parcel (payment INT)");
        jdbc.update("INSERT INTO payment VALUES (7, 'open')");
        together(caller -> shop.paid(7));
        assertThat(jdbc.queryForList("SELECT * FROM parcel")).hasSize(1);
    }

    @Test
    void callThroughTheOwnProxyShipsOnce() {
        create("payment (id INT PRIMARY KEY, state VARCHAR(9))");
        create("parcel (payment INT)");
        jdbc.update("INSERT INTO payment VALUES (7, 'open'), (8, 'open')");
        together(caller -> shop.allPaid(List.of(7L, 8L)));
        assertThat(jdbc.queryForList("SELECT * FROM parcel", Integer.class)).containsExactlyInAnyOrder(7, 8);
    }

    @Test
    void templateInsideTheMethodLosesNoUpdate() {
        create("stock (id INT PRIMARY KEY, amount INT)");
        jdbc.update("INSERT INTO stock VALUES (5, 0)");
        together(caller -> shop.restockAll(List.of(5L, 5L)));
        assertThat(jdbc.queryForObject("SELECT amount FROM stock", Integer.class)).isEqualTo(2 * CALLERS);
    }

    @Test
    void correctedFormIsStoredOnce() {
        create("review (form VARCHAR(9), body VARCHAR(9))");
        assertThatThrownBy(() -> shop.submit("a", " ")).hasMessage("no text");
        together(caller -> shop.submit("a", "good"));
        assertThat(jdbc.queryForList("SELECT body FROM review", String.class)).containsExactly("good");
    }

    @Test
    void oneCallerFillsTheCache() {
        together(caller -> assertThat(shop.price(9)).isEqualTo("9.99"));
        assertThat(Shop.LOADS).hasValue(1);
    }

    private void create(String table) {
        jdbc.batchUpdate("DROP TABLE IF EXISTS " + table.split(" ")[0], "CREATE TABLE " + table);
    }

    private static void together(IntConsumer call) {
        IntStream.range(0, CALLERS).mapToObj(caller ->
                        CompletableFuture.runAsync(() -> call.accept(caller), run -> new Thread(run).start()))
                .toList().forEach(CompletableFuture::join);
    }
}
