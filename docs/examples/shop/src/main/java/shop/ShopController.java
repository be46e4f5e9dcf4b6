package shop;

import holdfast.lock.LockException;
import java.util.Map;
import java.util.UUID;
import org.springframework.http.HttpStatus;
import org.springframework.http.ProblemDetail;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

@RestController
class ShopController {
    private final Shop shop;
    private final JdbcTemplate jdbc;

    ShopController(Shop shop, JdbcTemplate jdbc) {
        this.shop = shop;
        this.jdbc = jdbc;
    }

    @GetMapping("/")
    Map<String, Object> overview() {
        return Map.of(
                "articles", jdbc.queryForList("SELECT id, stock FROM article"),
                "shipments", jdbc.queryForObject("SELECT COUNT(*) FROM shipment", Integer.class),
                "reports", jdbc.queryForObject("SELECT COUNT(*) FROM report", Integer.class));
    }

    @PostMapping("/articles/{id}/sales")
    String sell(@PathVariable long id) {
        return shop.sell(id) + "\n";
    }

    @PostMapping("/sales/{id}/payment")
    String pay(@PathVariable UUID id) {
        return shop.pay(id) ? "shipped\n" : "already paid\n";
    }

    /** Nothing was committed, so the caller can try again. */
    @ExceptionHandler
    ProblemDetail noLock(LockException error) {
        return ProblemDetail.forStatusAndDetail(HttpStatus.SERVICE_UNAVAILABLE, error.getMessage());
    }
}
