package shop;

import holdfast.spring.DistributedLock;
import holdfast.spring.OnBusy;
import jakarta.persistence.EntityManager;
import java.util.Optional;
import java.util.UUID;
import org.springframework.http.HttpStatus;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.server.ResponseStatusException;

/** Each method reads and then writes, with no row lock and no version column. Only its lock makes that safe. */
@Service
class Shop {
    private final EntityManager entities;
    private final JdbcTemplate jdbc;

    Shop(EntityManager entities, JdbcTemplate jdbc) {
        this.entities = entities;
        this.jdbc = jdbc;
    }

    /** Sells one item, and returns the id of the sale. */
    @DistributedLock(key = "'articles:' + #id", waitFor = "${shop.wait}", fenced = true)
    @Transactional
    String sell(long id) {
        Article article = find(Article.class, id);
        if (article.stock == 0) {
            throw new ResponseStatusException(HttpStatus.CONFLICT, "sold out");
        }
        article.stock--;
        Sale sale = new Sale();
        sale.id = UUID.randomUUID().toString();
        sale.article = id;
        entities.persist(sale);
        return sale.id;
    }

    /** The callback of a payment can arrive twice. The lock orders both calls, and the flag stops the second one. */
    @DistributedLock(key = "'sales:' + #id", waitFor = "${shop.wait}", fenced = true)
    @Transactional
    boolean pay(UUID id) {
        Sale sale = find(Sale.class, id.toString());
        if (sale.paid) {
            return false;
        }
        sale.paid = true;
        jdbc.update("INSERT INTO shipment (sale) VALUES (?)", sale.id);
        return true;
    }

    /** The shortest hold keeps out an instance whose tick comes a little later. */
    @Scheduled(cron = "${shop.report.cron}")
    @DistributedLock(key = "'report'", holdAtLeast = "${shop.report.hold}", onBusy = OnBusy.SKIP)
    void report() {
        int sales = jdbc.queryForObject("SELECT COUNT(*) FROM sale", Integer.class);
        jdbc.update("INSERT INTO report (made, sales) VALUES (CURRENT_TIMESTAMP, ?)", sales);
    }

    private <T> T find(Class<T> type, Object id) {
        return Optional.ofNullable(entities.find(type, id))
                .orElseThrow(() -> new ResponseStatusException(HttpStatus.NOT_FOUND));
    }
}
