import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.config.Config;

/** Takes a lock twice without unlocking it, and lets three threads wait for it. The argument is the port. */
class Leak {
    public static void main(String[] arguments) {
        Config config = new Config();
        config.useSingleServer().setAddress("redis://127.0.0.1:" + arguments[0]).setClientName("checkout");
        RLock lock = Redisson.create(config).getLock("orders:42");
        lock.lock();
        lock.lock();
        for (int waiter = 0; waiter < 3; waiter++) {
            new Thread(lock::lock).start();
        }
        System.out.println("leaked");
    }
}
