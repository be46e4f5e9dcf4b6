import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * One client hangs with a lock and with the read lock `prices`, and another waits for both. The arguments are the port
 * and the key of the first lock.
 */
class Hanging {
    public static void main(String[] arguments) {
        RedissonClient billing = connect(arguments[0], "billing"), shipping = connect(arguments[0], "shipping");
        billing.getLock(arguments[1]).lock();
        billing.getReadWriteLock("prices").readLock().lock();
        waitFor(shipping.getLock(arguments[1]));
        waitFor(shipping.getReadWriteLock("prices").writeLock());
        System.out.println("hangs");
    }

    static RedissonClient connect(String port, String name) {
        Config config = new Config();
        config.useSingleServer().setAddress("redis://127.0.0.1:" + port).setClientName(name);
        return Redisson.create(config);
    }

    static void waitFor(RLock lock) {
        new Thread(lock::lock).start();
    }
}
