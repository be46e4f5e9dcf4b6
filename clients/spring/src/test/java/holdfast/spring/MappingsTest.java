package holdfast.spring;

import static holdfast.spring.PatternsContract.DATABASE;
import static holdfast.spring.PatternsContract.IS_INNODB;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import jakarta.persistence.AttributeConverter;
import jakarta.persistence.CascadeType;
import jakarta.persistence.Column;
import jakarta.persistence.Convert;
import jakarta.persistence.Embeddable;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.Version;
import java.math.BigDecimal;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.OffsetDateTime;
import java.time.ZoneOffset;
import java.util.Date;
import java.util.List;
import java.util.function.Consumer;
import org.hibernate.SessionFactory;
import org.hibernate.StatelessSession;
import org.hibernate.annotations.JdbcTypeCode;
import org.hibernate.annotations.SQLRestriction;
import org.hibernate.annotations.SoftDelete;
import org.hibernate.type.SqlTypes;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.hibernate.SharedSessionCreator;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionTemplate;

/** The refresh of entities whose values do not equal their copies, or that cannot be loaded by their id. */
class MappingsTest extends WithEntities {
    private static final LocalDateTime PRECISE = LocalDateTime.of(2026, 1, 2, 3, 4, 5, 723_456_789);

    /** It has no {@code equals}. */
    static class Theme {
        public String color;
    }

    static class ThemeAsText implements AttributeConverter<Theme, String> {
        @Override
        public String convertToDatabaseColumn(Theme theme) {
            return theme == null ? null : theme.color;
        }

        @Override
        public Theme convertToEntityAttribute(String color) {
            Theme theme = new Theme();
            theme.color = color;
            return theme;
        }
    }

    @Entity(name = "customer")
    static class Customer {
        @Id
        int id;
        @Version
        int version;
        int visits;
        @Convert(converter = ThemeAsText.class)
        Theme theme;
        @JdbcTypeCode(SqlTypes.JSON)
        Theme draft;
    }

    @Embeddable
    static class Price {
        BigDecimal net;
    }

    @Entity(name = "purchase")
    static class Purchase {
        @Id
        int id;
        LocalDateTime created;
        Instant paid;
        OffsetDateTime packed;
        Date shipped;
        Price price;
        double weight;
        String code;
    }

    @Entity(name = "totals")
    static class Totals {
        @Id
        int id;
        long total;
    }

    @Entity(name = "document")
    @SQLRestriction("archived = false")
    static class Document {
        @Id
        int id;
        boolean archived;
        LocalDateTime edited;
        @ManyToOne
        Customer author;
    }

    @Entity(name = "remark")
    static class Remark {
        @Id
        int id;
        int likes;
        @ManyToOne(cascade = CascadeType.REFRESH)
        Document document;
    }

    @Entity(name = "coupon")
    @SoftDelete
    static class Coupon {
        @Id
        int id;
    }

    @Entity(name = "voucher")
    @SQLRestriction("used = false")
    static class Voucher {
        @Id
        int id;
        int amount;
    }

    @Entity(name = "ticket")
    @SQLRestriction("used = false")
    static class Ticket {
        @Id
        int id;
        int amount;
        @Column(insertable = false, updatable = false)
        boolean used;
    }

    @BeforeAll
    void createTables() {
        String time = IS_INNODB ? "DATETIME" : "TIMESTAMP";
        String instant = IS_INNODB ? "DATETIME(3)" : "TIMESTAMP(3) WITH TIME ZONE";
        jdbc.batchUpdate(
                "CREATE TABLE IF NOT EXISTS customer (id INT PRIMARY KEY, version INT, visits INT, theme VARCHAR(20),"
                        + " draft " + (DATABASE.equals("postgresql") ? "JSONB)" : "JSON)"),
                "CREATE TABLE IF NOT EXISTS purchase (id INT PRIMARY KEY, created " + time + "(6), paid " + instant
                        + ", packed " + instant + ", shipped " + time + "(0), net DECIMAL(10, 2), weight DECIMAL(5, 1),"
                        + " code CHAR(5))",
                "CREATE TABLE IF NOT EXISTS document (id INT PRIMARY KEY, archived BOOLEAN, edited " + time + "(0),"
                        + " author_id INT)",
                "CREATE TABLE IF NOT EXISTS remark (id INT PRIMARY KEY, likes INT, document_id INT)",
                "CREATE TABLE IF NOT EXISTS voucher (id INT PRIMARY KEY, amount INT, used BOOLEAN)",
                "CREATE TABLE IF NOT EXISTS ticket (id INT PRIMARY KEY, amount INT, used BOOLEAN)",
                "CREATE TABLE IF NOT EXISTS coupon (id INT PRIMARY KEY, deleted BOOLEAN)");
    }

    @BeforeEach
    void reset() {
        jdbc.batchUpdate("DELETE FROM customer", "DELETE FROM purchase", "DELETE FROM document", "DELETE FROM remark",
                "DELETE FROM coupon", "INSERT INTO coupon VALUES (1, false)", "INSERT INTO remark VALUES (1, 0, 2)",
                "INSERT INTO document VALUES (1, false, NULL, NULL), (2, true, NULL, NULL)");
        services.transaction(() -> {
            Customer customer = new Customer();
            customer.id = 1;
            customer.theme = new ThemeAsText().convertToEntityAttribute("red");
            customer.draft = new ThemeAsText().convertToEntityAttribute("pink");
            entities.persist(customer);
        });
    }

    @Test
    void valueWithoutEqualsIsNoChange() {
        LockTemplate locks = context.getBean(LockTemplate.class);
        List<Consumer<Runnable>> ways = List.of(work -> methods.locked(key, work),
                work -> locks.lock(key).run(() -> services.transaction(work)));
        for (Consumer<Runnable> locked : ways) {
            openInView(() -> {
                Customer customer = customer();
                meanwhile("UPDATE customer SET visits = visits + 1, theme = 'blue', version = version + 1");
                locked.accept(() -> customer.visits++);
            });
        }
        assertThat(stored("visits FROM customer WHERE theme = 'blue'")).isEqualTo(4);
    }

    @Test
    void changeToAValueWithoutEqualsIsSavedBeforeAndUnderTheLock() {
        services.readCommitted(() -> {
            Theme draft = customer().draft;
            customer().theme.color = "green";
            methods.locked(key, () -> draft.color = "grey");
        });
        services.transaction(() -> assertThat(List.of(customer().theme.color, customer().draft.color))
                .containsExactly("green", "grey"));
    }

    @Test
    void conflictIsFoundInAValueWithoutEqualsAndInTheVersion() {
        for (String attribute : List.of("theme", "version")) {
            assertThatThrownBy(() -> services.readCommitted(() -> {
                customer().theme.color = "green";
                meanwhile("UPDATE customer SET " + attribute + " = '7'");
                methods.locked(key, NOTHING);
            })).hasMessageContaining("has also changed its attribute " + attribute);
        }
    }

    @Test
    void valueThatTheDatabaseHasRoundedIsNoConflict() {
        openInView(() -> {
            Purchase purchase = savedPurchase();
            fill(purchase, 2);
            methods.locked(key, () -> purchase.price.net = BigDecimal.TEN);
        });
        assertThat(stored("net FROM purchase WHERE weight = 2.3")).isEqualTo(10);
    }

    @Test
    void entityWithRoundedValuesCanBeRemoved() {
        openInView(() -> {
            Purchase purchase = savedPurchase();
            services.readCommitted(() -> {
                entities.remove(purchase);
                methods.locked(key, NOTHING);
            });
        });
        assertThat(stored("COUNT(*) FROM purchase")).isZero();
    }

    @Test
    void smallestChangeToARoundedValueIsAConflict() {
        for (String change : List.of("net = 1.00", "weight = 1.2", "code = 'c1x'",
                "created = '2026-01-03 03:04:05.723458'", "shipped = '2026-01-03 03:04:07'")) {
            reset();
            assertThatThrownBy(() -> openInView(() -> {
                fill(savedPurchase(), 2);
                meanwhile("UPDATE purchase SET " + change);
                methods.locked(key, NOTHING);
            }), change).hasMessageContaining("Purchase was changed before the lock");
        }
    }

    @Test
    void entityWithoutATableStaysAndStopsNoOtherRefresh() {
        services.readCommitted(() -> {
            Object totals = nativeQuery("SELECT 1 AS id, COUNT(*) AS total FROM document", Totals.class);
            Customer customer = customer();
            jdbc.update("UPDATE remark SET likes = 5");
            meanwhile("UPDATE customer SET visits = 1");
            methods.fenced(key, () -> customer.visits++);
            assertThat(entities.contains(totals)).isTrue();
        });
        assertThat(stored("visits FROM customer")).isEqualTo(2);
        assertThat(stored("likes FROM remark")).isEqualTo(5);
    }

    @Test
    void entityThatARestrictionHidesIsSaved() {
        meanwhile("UPDATE document SET author_id = 1");
        openInView(() -> {
            Document document = archivedDocument();
            methods.locked(key, () -> document.archived = false);
        });
        assertThat(stored("COUNT(*) FROM document WHERE archived = false")).isEqualTo(2);
    }

    @Test
    void entityThatItsCallerHasHiddenIsSaved() {
        for (boolean isCommitted : List.of(true, false)) {
            reset();
            openInView(() -> {
                Document document = entities.find(Document.class, 1);
                document.archived = true;
                document.edited = PRECISE;
                if (isCommitted) {
                    services.transaction(NOTHING);
                }
                methods.locked(key, () -> document.author = customer());
            });
            assertThat(stored("author_id FROM document WHERE id = 1 AND archived = true")).isOne();
        }
    }

    @Test
    void entityThatRefersToAHiddenOneKeepsItsReference() {
        services.readCommitted(() -> {
            Document document = archivedDocument();
            Remark remark = nativeQuery("SELECT * FROM remark", Remark.class);
            assertThat(remark.document).isSameAs(document);
            remark.likes++;
            methods.locked(key, () -> remark.likes++);
        });
        assertThat(stored("likes FROM remark WHERE document_id = 2")).isEqualTo(2);
    }

    @Test
    void entityKeepsItsReferenceToARowThatTheCallerHides() {
        meanwhile("UPDATE remark SET document_id = 1");
        services.readCommitted(() -> {
            Remark remark = entities.find(Remark.class, 1);
            remark.document.archived = true;
            meanwhile("UPDATE remark SET likes = 1");
            methods.locked(key, () -> remark.likes++);
        });
        assertThat(stored("likes FROM remark WHERE document_id = 1")).isEqualTo(2);
    }

    @Test
    void rowThatAnotherTransactionHasHiddenIsNeitherFoundNorRevived() {
        assertThatThrownBy(() -> services.readCommitted(() -> {
            Document document = entities.find(Document.class, 1);
            entities.find(Coupon.class, 1);
            meanwhile("UPDATE document SET archived = true", "UPDATE coupon SET deleted = true");
            methods.locked(key, () -> {
                assertThat(entities.find(Document.class, 1)).isNull();
                assertThat(entities.find(Coupon.class, 1)).isNull();
                document.edited = PRECISE;
            });
        })).hasMessageContaining("another transaction has deleted or hidden its row");
        assertThat(stored("COUNT(*) FROM document WHERE archived = false")).isZero();
    }

    @Test
    void rowThatAnUnmappedOrReadOnlyColumnHidesIsNotFound() {
        for (Class<?> type : List.of(Voucher.class, Ticket.class)) {
            String table = type.getAnnotation(Entity.class).name();
            meanwhile("DELETE FROM " + table, "INSERT INTO " + table + " VALUES (1, 5, false)");
            openInView(() -> {
                assertThat(entities.find(type, 1)).isNotNull();
                meanwhile("UPDATE " + table + " SET used = true");
                methods.fenced(key, () -> assertThat(entities.find(type, 1)).as(table).isNull());
            });
        }
    }

    @Test
    void statelessSessionInAJdbcTransactionNeedsNoRefresh() {
        SessionFactory factory = context.getBean(EntityManagerFactory.class).unwrap(SessionFactory.class);
        StatelessSession session = SharedSessionCreator.createSharedStatelessSession(factory);
        TransactionTemplate transaction = new TransactionTemplate(new JdbcTransactionManager(jdbc.getDataSource()));
        transaction.setIsolationLevel(TransactionDefinition.ISOLATION_READ_COMMITTED);
        transaction.executeWithoutResult(status -> {
            assertThat(session.get(Coupon.class, 1)).isNotNull();
            assertThat(context.getBean(LockTemplate.class).lock(key).call(() -> isLocked(key))).isTrue();
        });
    }

    private Customer customer() {
        return entities.find(Customer.class, 1);
    }

    private Document archivedDocument() {
        return nativeQuery("SELECT * FROM document WHERE id = 2", Document.class);
    }

    private <T> T nativeQuery(String query, Class<T> type) {
        return type.cast(entities.createNativeQuery(query, type).getSingleResult());
    }

    private Purchase savedPurchase() {
        Purchase purchase = new Purchase();
        fill(purchase, 1);
        services.transaction(() -> entities.persist(purchase));
        return purchase;
    }

    /** No column keeps its value as it is given here. */
    private static void fill(Purchase purchase, int number) {
        purchase.created = PRECISE.plusDays(number);
        purchase.packed = purchase.created.atOffset(ZoneOffset.ofHours(5));
        purchase.paid = purchase.packed.toInstant();
        purchase.shipped = new Date(java.sql.Timestamp.valueOf(purchase.created).getTime());
        purchase.price = new Price();
        purchase.price.net = new BigDecimal(number + ".005");
        purchase.weight = number + 0.26;
        purchase.code = "c" + number;
    }
}
