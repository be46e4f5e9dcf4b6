import java.util.List;
import java.util.concurrent.CyclicBarrier;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** Two clients of Redisson that get stuck in several ways. The argument is the port. Ends when its input ends. */
class Stuck {
    interface Work {
        void run() throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        RedissonClient billing = connect(arguments[0], "billing"), shipping = connect(arguments[0], "shipping");
        for (RLock lock : List.of(billing.getReadWriteLock("prices").readLock(),
                shipping.getReadWriteLock("prices").writeLock(), billing.getLock("report"))) {
            lock.lock();
            lock.unlock();
        }
        billing.getLock("import").lock();
        shipping.getLock("import").forceUnlock();

        billing.getMultiLock("seats", List.of("12A", "12B")).lock();
        start(() -> shipping.getMultiLock("seats", List.of("12B")).lock());
        start(() -> shipping.getSemaphore("printers").acquire());
        billing.getCountDownLatch("warm-up").trySetCount(1);
        start(() -> shipping.getCountDownLatch("warm-up").await());

        CyclicBarrier bothHold = new CyclicBarrier(2);
        start(() -> transfer(billing, "account:1", "account:2", bothHold));
        start(() -> transfer(shipping, "account:2", "account:1", bothHold));
        System.out.println("started");
        System.in.read();
        Runtime.getRuntime().halt(0);
    }

    static RedissonClient connect(String port, String name) {
        Config config = new Config();
        config.useSingleServer().setAddress("redis://127.0.0.1:" + port).setClientName(name);
        return Redisson.create(config);
    }

    static void transfer(RedissonClient client, String from, String to, CyclicBarrier bothHold) throws Exception {
        client.getLock(from).lock();
        bothHold.await();
        client.getLock(to).lock();
    }

    static void start(Work work) {
        new Thread(() -> {
            try {
                work.run();
            } catch (Exception error) {
                error.printStackTrace();
            }
        }).start();
    }
}
