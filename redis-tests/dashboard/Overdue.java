import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.config.Config;

/** A job that hangs with a lock until its input ends, while Redisson renews that lock. The argument is the port. */
class Overdue {
    public static void main(String[] arguments) throws Exception {
        Config config = new Config().setLockWatchdogTimeout(15_000);
        config.useSingleServer().setAddress("redis://127.0.0.1:" + arguments[0]).setClientName("reports");
        RLock lock = Redisson.create(config).getLock("reports:daily");

        lock.lock();
        System.out.println("locked");
        System.in.read();
        System.out.println("still held: " + lock.isHeldByCurrentThread());
        System.exit(0);
    }
}
