import org.redisson.Redisson;
import org.redisson.api.*;
import org.redisson.config.Config;

/**
 * Takes a fair lock, a fenced lock and the only permit of two semaphores, and queues a waiter for the fair lock. When
 * its input ends, it prints "kept" if all are still taken, and the waiter gets the released lock. Argument: the URL.
 */
class Permits {
    public static void main(String[] arguments) throws Exception {
        Config config = new Config();
        config.useSingleServer().setAddress(arguments[0]).setTimeout(60_000);
        RedissonClient redisson = Redisson.create(config);
        RLock fair = redisson.getFairLock("orders"), fenced = redisson.getFencedLock("payments:1");
        RSemaphore printers = redisson.getSemaphore("printers");
        RPermitExpirableSemaphore seats = redisson.getPermitExpirableSemaphore("seats");
        fair.lock();
        fenced.lock();
        printers.trySetPermits(1);
        printers.acquire();
        seats.trySetPermits(1);
        String seat = seats.acquire();
        Thread waiter = new Thread(fair::lock);
        waiter.start();
        while (redisson.getKeys().countExists("redisson_lock_queue:{orders}") == 0) {
            Thread.sleep(10);
        }
        System.out.println("ready");
        System.in.read();

        boolean isKept = fenced.isHeldByCurrentThread() && printers.isExists() && !printers.tryAcquire()
                && seats.tryAcquire() == null && seats.tryRelease(seat) && waiter.isAlive();
        fair.unlock();
        waiter.join();
        System.out.println(isKept ? "kept" : "lost");
        System.exit(0);
    }
}
