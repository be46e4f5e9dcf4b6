package holdfast.redisson;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.redisson.api.RRateLimiter;
import org.redisson.api.RateType;
import org.redisson.client.RedisException;

/** Rate limiters: a number of permits for each interval. */
class RateLimiterTest extends OnServer {
    private final String name = fresh("rate");
    private final RRateLimiter limiter = mine.getRateLimiter(name);
    private final RRateLimiter same = theirs.getRateLimiter(name);

    @Test
    void clients_share_the_rate_which_is_renewed_in_each_interval() {
        assertTrue(limiter.trySetRate(RateType.OVERALL, 3, Duration.ofSeconds(1)));
        assertFalse(same.trySetRate(RateType.OVERALL, 30, Duration.ofSeconds(1)));
        assertTrue(limiter.tryAcquire());
        assertTrue(same.tryAcquire(2));
        assertFalse(limiter.tryAcquire());
        assertFalse(same.tryAcquire());
        assertEquals(0, limiter.availablePermits());
        Time.sleep(1_050);
        assertEquals(3, same.availablePermits());
        assertTrue(same.tryAcquire(3));
    }

    @Test
    void rate_per_client_does_not_depend_on_other_clients() {
        assertTrue(limiter.trySetRate(RateType.PER_CLIENT, 1, Duration.ofSeconds(20)));
        assertTrue(limiter.tryAcquire());
        assertTrue(same.tryAcquire());
        assertFalse(limiter.tryAcquire());
        assertFalse(same.tryAcquire());
    }

    @Test
    void permits_over_several_intervals_do_not_exceed_the_rate() {
        limiter.trySetRate(RateType.OVERALL, 5, Duration.ofMillis(300));
        Time.Since start = Time.now();
        for (int i = 0; i < 20; i++) {
            (i % 2 == 0 ? limiter : same).acquire();
        }
        // 20 permits need four intervals, so the last one is available after three intervals at the earliest.
        Time.assertBetween(890, Time.limit(3_000), start.ms(), "time for 20 permits at 5 in 300 ms");
    }

    @Test
    void client_does_not_wait_longer_than_its_timeout() {
        limiter.trySetRate(RateType.OVERALL, 1, Duration.ofMillis(700));
        assertTrue(limiter.tryAcquire());
        Time.Since start = Time.now();
        assertFalse(same.tryAcquire(1, Duration.ofMillis(200)));
        assertTrue(start.ms() < Time.limit(650), "took " + start.ms() + " ms");
        assertTrue(same.tryAcquire(1, Duration.ofSeconds(5)));
        Time.assertBetween(600, Time.limit(2_000), start.ms(), "time until the next permit");
    }

    @Test
    void request_above_the_rate_returns_the_error_of_the_script() {
        limiter.trySetRate(RateType.OVERALL, 2, Duration.ofSeconds(1));
        RedisException refusal = assertThrows(RedisException.class, () -> limiter.tryAcquire(3));
        assertTrue(refusal.getMessage().contains("exceed defined rate"), refusal.getMessage());
    }

    @Test
    void limiter_without_a_rate_is_an_error() {
        RedisException refusal = assertThrows(RedisException.class, limiter::tryAcquire);
        assertTrue(refusal.getMessage().contains("not initialized"), refusal.getMessage());
    }

    @Test
    void rate_can_be_read_replaced_and_deleted() {
        limiter.trySetRate(RateType.OVERALL, 1, Duration.ofSeconds(60));
        assertTrue(limiter.tryAcquire());
        assertFalse(limiter.tryAcquire());
        limiter.setRate(RateType.OVERALL, 10, Duration.ofSeconds(30));
        assertEquals(10, same.getConfig().getRate());
        assertEquals(30_000, same.getConfig().getRateInterval());
        assertEquals(RateType.OVERALL, same.getConfig().getRateType());
        assertTrue(same.tryAcquire(10));
        assertTrue(limiter.delete());
        assertEquals(0, mine.getKeys().count());
    }
}
