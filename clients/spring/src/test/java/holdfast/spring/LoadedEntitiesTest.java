package holdfast.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import jakarta.persistence.CascadeType;
import jakarta.persistence.CollectionTable;
import jakarta.persistence.Column;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Embeddable;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.JoinColumn;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.MapKeyColumn;
import jakarta.persistence.OneToMany;
import jakarta.persistence.OrderBy;
import jakarta.persistence.Version;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.hibernate.Hibernate;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Entities that a session has loaded before the lock, while another holder changes their rows. */
class LoadedEntitiesTest extends WithEntities {
    @Embeddable
    static class Place {
        String city;
    }

    @Entity(name = "basket")
    static class Basket {
        @Id
        int id;
        int total;
        Place place;
        @OneToMany(mappedBy = "basket", cascade = CascadeType.ALL, orphanRemoval = true)
        List<Item> items = new ArrayList<>();
    }

    @Entity(name = "item")
    static class Item {
        @Id
        int id;
        int amount;
        @ManyToOne(fetch = FetchType.LAZY)
        Basket basket;
    }

    @Embeddable
    static class Labels {
        @ElementCollection
        @CollectionTable(name = "shelf_tag", joinColumns = @JoinColumn(name = "shelf"))
        @Column(name = "tag")
        @OrderBy
        Set<String> tags;
    }

    @Entity(name = "shelf")
    static class Shelf {
        @Id
        int id;
        @Version
        int version;
        Labels labels;
        @ElementCollection(fetch = FetchType.EAGER)
        @CollectionTable(name = "shelf_stock", joinColumns = @JoinColumn(name = "shelf"))
        @MapKeyColumn(name = "article")
        @Column(name = "amount")
        Map<String, Integer> stock;
        @ElementCollection
        @CollectionTable(name = "shelf_place", joinColumns = @JoinColumn(name = "shelf"))
        List<Place> places;
    }

    @BeforeAll
    void createTables() {
        jdbc.batchUpdate("CREATE TABLE IF NOT EXISTS basket (id INT PRIMARY KEY, total INT, city VARCHAR(20))",
                "CREATE TABLE IF NOT EXISTS item (id INT PRIMARY KEY, amount INT, basket_id INT)",
                "CREATE TABLE IF NOT EXISTS shelf (id INT PRIMARY KEY, version INT)",
                "CREATE TABLE IF NOT EXISTS shelf_place (shelf INT, city VARCHAR(20))",
                "CREATE TABLE IF NOT EXISTS shelf_tag (shelf INT, tag VARCHAR(20))",
                "CREATE TABLE IF NOT EXISTS shelf_stock (shelf INT, article VARCHAR(20), amount INT)");
    }

    @BeforeEach
    void reset() {
        jdbc.batchUpdate("DELETE FROM basket", "DELETE FROM item",
                "INSERT INTO basket VALUES (1, 0, 'Bern'), (2, 0, NULL)", "INSERT INTO item VALUES (1, 0, 1)");
        jdbc.batchUpdate("DELETE FROM shelf", "DELETE FROM shelf_tag", "DELETE FROM shelf_stock",
                "DELETE FROM shelf_place", "INSERT INTO shelf_place VALUES (1, 'Bern')",
                "INSERT INTO shelf VALUES (1, 0)", "INSERT INTO shelf_tag VALUES (1, 'a')",
                "INSERT INTO shelf_stock VALUES (1, 'tea', 1)");
    }

    @Test
    void unchangedEntityIsRefreshedInAnOpenSessionAndInATransaction() {
        LockTemplate locks = context.getBean(LockTemplate.class);
        Runnable add = () -> basket(1).total++;
        List<Runnable> ways = List.of(() -> methods.locked(key, add), () -> methods.fenced(key, add),
                () -> locks.lock(key).run(() -> services.transaction(add)),
                () -> locks.lock(key).callAsync(() -> {
                    services.transaction(add);
                    return CompletableFuture.completedFuture(null);
                }).join());
        for (Runnable way : ways) {
            Runnable request = () -> {
                basket(1);
                meanwhile("UPDATE basket SET total = total + 1");
                way.run();
            };
            openInView(request);
            services.readCommitted(request);
        }
        assertThat(stored("total FROM basket WHERE id = 1")).isEqualTo(4 * ways.size());
    }

    @Test
    void loadedCollectionIsRefreshedAndStaysLoaded() {
        List<Basket> seen = new ArrayList<>();
        services.readCommitted(() -> {
            seen.add(basket(1));
            assertThat(basket(1).items).hasSize(1);
            meanwhile("INSERT INTO item VALUES (2, 5, 1)", "UPDATE item SET amount = 3 WHERE id = 1");
            methods.locked(key, NOTHING);
        });
        assertThat(seen.get(0).items).extracting(item -> item.amount).containsExactlyInAnyOrder(3, 5);
    }

    @Test
    void collectionFromBeforeTheLockIsRefreshedAndSaved() {
        for (Consumer<Runnable> session : List.<Consumer<Runnable>>of(this::openInView, services::readCommitted)) {
            reset();
            session.accept(() -> {
                List<Item> items = basket(1).items;
                assertThat(items).hasSize(1);
                meanwhile("INSERT INTO item VALUES (2, 0, 1), (3, 0, 1)");
                methods.locked(key, () -> {
                    items.removeIf(item -> item.id == 2);
                    items.add(newItem(4));
                });
                services.transaction(() -> items.add(newItem(5)));
            });
            assertThat(jdbc.queryForList("SELECT id FROM item", Integer.class)).containsExactlyInAnyOrder(1, 3, 4, 5);
        }
    }

    @Test
    void lazyCollectionFromBeforeTheLockSavesItsQueuedOperations() {
        services.readCommitted(() -> {
            List<Item> items = basket(1).items;
            items.add(newItem(2));
            methods.locked(key, () -> items.add(newItem(3)));
            items.add(newItem(4));
            assertThat(Hibernate.isInitialized(items)).isFalse();
        });
        assertThat(jdbc.queryForList("SELECT id FROM item", Integer.class)).containsExactlyInAnyOrder(1, 2, 3, 4);
    }

    @Test
    void mapAndEmbeddedSetFromBeforeTheLockAreRefreshedAndSaved() {
        services.readCommitted(() -> {
            Map<String, Integer> stock = entities.find(Shelf.class, 1).stock;
            Set<String> tags = entities.find(Shelf.class, 1).labels.tags;
            assertThat(tags).hasSize(1);
            meanwhile("UPDATE shelf_stock SET amount = 5", "UPDATE shelf_tag SET tag = 'b'");
            methods.locked(key, () -> {
                stock.put("tea", stock.get("tea") + 1);
                tags.add("c");
            });
        });
        assertThat(stored("amount FROM shelf_stock")).isEqualTo(6);
        assertThat(jdbc.queryForList("SELECT tag FROM shelf_tag", String.class)).containsExactlyInAnyOrder("b", "c");
    }

    @Test
    void refreshAloneWritesNothing() {
        services.readCommitted(() -> {
            assertThat(entities.find(Shelf.class, 1).labels.tags).hasSize(1);
            meanwhile("UPDATE shelf_stock SET amount = 5", "UPDATE shelf_tag SET tag = 'b'");
            methods.locked(key, NOTHING);
        });
        assertThat(stored("version FROM shelf")).isZero();
    }

    @Test
    void loopOverACollectionCanLockEachElement() {
        meanwhile("INSERT INTO item VALUES (2, 0, 1), (3, 0, 1)");
        openInView(() -> basket(1).items.forEach(item -> methods.locked(key + item.id, () -> item.amount++)));
        assertThat(jdbc.queryForList("SELECT amount FROM item", Integer.class)).containsExactly(1, 1, 1);
    }

    @Test
    void embeddedValueFromBeforeTheLockIsSaved() {
        services.readCommitted(() -> {
            Place place = basket(1).place;
            meanwhile("UPDATE basket SET total = 3");
            methods.locked(key, () -> place.city = "Chur");
        });
        assertThat(stored("total FROM basket WHERE city = 'Chur'")).isEqualTo(3);
    }

    @Test
    void changeToAReplacedEmbeddedValueIsRefused() {
        assertThatThrownBy(() -> services.readCommitted(() -> {
            Place place = basket(1).place;
            meanwhile("UPDATE basket SET city = 'Sion'");
            methods.locked(key, () -> {
                basket(1).total = 3;
                place.city = "Chur";
            });
        })).hasMessageContaining("Basket was changed through a reference from before the lock");
        assertThat(stored("total FROM basket WHERE id = 1 AND city = 'Sion'")).isZero();
        assertThat(isLocked(key)).isFalse();
    }

    @Test
    void embeddedElementFromBeforeTheLockIsSavedUnlessItWasReplaced() {
        services.readCommitted(() -> {
            Place place = entities.find(Shelf.class, 1).places.get(0);
            methods.locked(key, () -> place.city = "Chur");
        });
        assertThatThrownBy(() -> services.readCommitted(() -> {
            Place place = entities.find(Shelf.class, 1).places.get(0);
            meanwhile("INSERT INTO shelf_place VALUES (1, 'Sion')");
            methods.locked(key, () -> place.city = "Thun");
        })).hasMessageContaining("Shelf was changed through a reference from before the lock");
        assertThat(jdbc.queryForList("SELECT city FROM shelf_place", String.class))
                .containsExactlyInAnyOrder("Chur", "Sion");
    }

    @Test
    void deletedRowIsNotFoundAgain() {
        services.readCommitted(() -> {
            basket(2);
            assertThat(basket(1).items).hasSize(1);
            meanwhile("DELETE FROM basket WHERE id = 2", "DELETE FROM item");
            methods.locked(key, () -> {
                assertThat(basket(2)).isNull();
                assertThat(basket(1).items).isEmpty();
            });
        });
    }

    @Test
    void changesFromBeforeTheLockAreKept() {
        services.readCommitted(() -> {
            basket(1).items.get(0).amount = 7;
            basket(1).items.add(newItem(2));
            basket(1).place.city = "Chur";
            entities.remove(basket(2));
            methods.locked(key, () -> basket(1).total = basket(1).items.size());
        });
        assertThat(jdbc.queryForList("SELECT CONCAT(total, city) FROM basket", String.class)).containsExactly("2Chur");
        assertThat(jdbc.queryForList("SELECT amount FROM item ORDER BY id", Integer.class)).containsExactly(7, 0);
    }

    @Test
    void changeThatWouldOverwriteAnotherOneIsRefused() {
        for (Runnable change : List.<Runnable>of(() -> basket(1).total += 10, () -> entities.remove(basket(1)))) {
            assertThatThrownBy(() -> services.readCommitted(() -> {
                change.run();
                meanwhile("UPDATE basket SET total = total + 1");
                methods.locked(key, NOTHING);
            })).isInstanceOf(IllegalStateException.class).hasMessageContaining("Basket was changed before the lock");
        }
        assertThat(stored("total FROM basket WHERE id = 1")).isEqualTo(2);
        assertThat(isLocked(key)).isFalse();
    }

    @Test
    void conflictIsFoundInAnEmbeddedValueAndInAReference() {
        for (String other : List.of("UPDATE basket SET city = 'Sion'", "UPDATE item SET basket_id = 2")) {
            assertThatThrownBy(() -> services.readCommitted(() -> {
                basket(1).place.city = "Chur";
                entities.find(Item.class, 1).basket = null;
                meanwhile(other);
                methods.locked(key, NOTHING);
            })).hasMessageContaining("was changed before the lock");
        }
    }

    @Test
    void changesToDifferentAttributesAreBothKept() {
        services.readCommitted(() -> {
            basket(1).total++;
            entities.find(Item.class, 1).amount++;
            meanwhile("UPDATE basket SET city = 'Sion'", "UPDATE item SET basket_id = 2");
            methods.locked(key, () -> {
                assertThat(basket(1).place.city).isEqualTo("Sion");
                assertThat(entities.find(Item.class, 1).basket).isEqualTo(basket(2));
            });
        });
        assertThat(stored("total FROM basket WHERE id = 1 AND city = 'Sion'")).isOne();
        assertThat(stored("amount FROM item WHERE basket_id = 2")).isOne();
    }

    @Test
    void changeToAnEmbeddedValueThatTheMergeHasReplacedIsRefused() {
        assertThatThrownBy(() -> services.readCommitted(() -> {
            Place place = basket(1).place;
            basket(1).total++;
            meanwhile("UPDATE basket SET city = 'Sion'");
            methods.locked(key, () -> place.city = "Chur");
        })).hasMessageContaining("Basket was changed through a reference from before the lock");
    }

    @Test
    void referenceToAnEntityThatIsSavedLaterIsAChange() {
        services.readCommitted(() -> {
            Basket created = new Basket();
            created.id = 3;
            entities.find(Item.class, 1).basket = created;
            entities.persist(created);
            meanwhile("UPDATE item SET amount = 4");
            methods.locked(key, NOTHING);
        });
        assertThat(stored("amount FROM item WHERE basket_id = 3")).isEqualTo(4);
    }

    @Test
    void changeToADeletedRowIsRefusedBeforeAndUnderTheLock() {
        for (boolean isBefore : List.of(true, false)) {
            reset();
            assertThatThrownBy(() -> services.readCommitted(() -> {
                Basket basket = basket(2);
                basket.total += isBefore ? 1 : 0;
                meanwhile("DELETE FROM basket WHERE id = 2");
                methods.locked(key, () -> basket.total++);
            })).hasMessageContaining("another transaction has deleted or hidden its row");
        }
    }

    @Test
    void conflictThatOnlyWarnsStopsNoOtherRefresh() {
        services.readCommitted(() -> {
            basket(1).total = 7;
            Basket other = basket(2);
            meanwhile("UPDATE basket SET total = 1, city = 'Sion'");
            lenientLocks().lock(key).run(() -> other.total++);
        });
        assertThat(jdbc.queryForList("SELECT CONCAT(total, city) FROM basket ORDER BY id", String.class))
                .containsExactly("7Sion", "2Sion");
    }

    @Test
    void unsavedChangeThatOnlyWarnsIsKeptAndStopsNoOtherRefresh() {
        meanwhile("INSERT INTO item VALUES (2, 0, 1)");
        openInView(() -> {
            assertThat(basket(1).items).hasSize(2);
            entities.find(Item.class, 1).amount = 7;
            entities.find(Shelf.class, 1).stock.put("tea", 9);
            meanwhile("UPDATE basket SET total = 1", "UPDATE item SET amount = 1");
            lenientLocks().lock(key).run(() -> services.transaction(() -> {
                basket(1).total++;
                entities.find(Item.class, 2).amount++;
            }));
        });
        assertThat(stored("total FROM basket WHERE id = 1")).isEqualTo(2);
        assertThat(jdbc.queryForList("SELECT amount FROM item ORDER BY id", Integer.class)).containsExactly(7, 2);
        assertThat(stored("amount FROM shelf_stock")).isEqualTo(9);
    }

    @Test
    void changeThatNoTransactionCanWriteIsRefusedAndKept() {
        openInView(() -> {
            basket(1).total = 7;
            assertThatThrownBy(() -> context.getBean(LockTemplate.class).lock(key).run(NOTHING))
                    .hasMessageContaining("no transaction that can write them");
            assertThat(basket(1).total).isEqualTo(7);
        });
    }

    private Basket basket(int id) {
        return entities.find(Basket.class, id);
    }

    private Item newItem(int id) {
        Item item = new Item();
        item.id = id;
        item.basket = basket(1);
        return item;
    }
}
