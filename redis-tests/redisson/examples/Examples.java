import java.io.IOException;
import java.net.URI;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RFencedLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** test_production.py puts the payment and the health check of the guide here. Answers each line with one line. */
class Examples {
    RedissonClient redisson;
    boolean losesLock;

    final JdbcTemplate jdbc = new JdbcTemplate(new DriverManagerDataSource("jdbc:h2:mem:shop;DB_CLOSE_DELAY=-1")) {
        /** The holder may pause after its read, while it loses its lock and another thread pays 10. */
        @Override
        public <T> T queryForObject(String sql, Class<T> type, Object... arguments) {
            T result = super.queryForObject(sql, type, arguments);
            if (losesLock) {
                losesLock = false;
                redisson.getFencedLock("accounts:7").forceUnlock();
                CompletableFuture.runAsync(() -> pay(7, 10)).join();
            }
            return result;
        }
    };

    // EXAMPLES

    /** Pays 1, and returns the balance and the error. */
    String tryToPay(boolean losesLock) {
        this.losesLock = losesLock;
        String outcome = "paid";
        try {
            pay(7, 1);
        } catch (IllegalStateException error) {
            outcome = error.getMessage();
        }
        return jdbc.queryForObject("SELECT balance FROM accounts", Long.class) + " " + outcome;
    }

    void main() {
        // SETTINGS
        redisson = Redisson.create(config.setNettyThreads(2));
        jdbc.execute("CREATE TABLE accounts (id BIGINT, balance BIGINT, fence BIGINT NOT NULL DEFAULT 0)");
        jdbc.execute("INSERT INTO accounts (id, balance) VALUES (7, 100)");

        for (var input = new Scanner(System.in); input.hasNext();) {
            System.out.println(switch (input.next()) {
                case "pay" -> tryToPay(false);
                case "pay-and-lose-lock" -> tryToPay(true);
                default -> locksHealthIndicator().health().getStatus();
            });
        }
        Runtime.getRuntime().halt(0);
    }
}
