import java.util.List;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * A thread that leaves two locks locked, and then goes on using them. It takes the first before a line of its input,
 * and the second afterwards. The argument is the port.
 */
class Forgetful {
    static final int LEASE_S = 8;

    public static void main(String[] arguments) throws Exception {
        Config config = new Config();
        config.useSingleServer().setAddress("redis://127.0.0.1:" + arguments[0]).setClientName("checkout");
        RedissonClient client = Redisson.create(config);
        RLock before = client.getLock("stock:before"), after = client.getLock("stock:after");

        before.lock(LEASE_S, TimeUnit.SECONDS);
        System.out.println("locked");
        System.in.read();
        after.lock(LEASE_S, TimeUnit.SECONDS);

        while (true) {
            for (RLock lock : List.of(before, after)) {
                lock.lock(LEASE_S, TimeUnit.SECONDS);
                lock.unlock();
            }
            Thread.sleep(500);
        }
    }
}
