import static java.util.concurrent.TimeUnit.HOURS;

import java.util.List;
import java.util.Scanner;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.config.Config;

/**
 * Holds each kind of lock of Redisson. Only `redisson:renewed` is renewed, and the others are idle. The argument is the
 * port. It answers `take` with the names of the locks that were busy, and `release` with those that were lost.
 */
class Holder {
    public static void main(String[] arguments) throws InterruptedException {
        var config = new Config();
        config.useSingleServer().setAddress("redis://127.0.0.1:" + arguments[0]);
        var client = Redisson.create(config);
        var renewed = client.getLock("redisson:renewed");
        List<RLock> locks = List.of(renewed, client.getLock("redisson:plain"), client.getFairLock("redisson:fair"),
            client.getFencedLock("redisson:fenced"), client.getSpinLock("redisson:spin"),
            client.getReadWriteLock("redisson:read").readLock(), client.getReadWriteLock("redisson:write").writeLock());

        for (var input = new Scanner(System.in); input.hasNext();) {
            boolean takes = input.next().equals("take");
            var failed = new StringBuilder("failed:");
            for (var lock : locks) {
                boolean succeeds = takes ? lock.tryLock(0, lock == renewed ? -1 : 1, HOURS) : release(lock);
                failed.append(succeeds ? "" : " " + lock.getName());
            }
            System.out.println(failed);
        }
    }

    static boolean release(RLock lock) {
        try {
            lock.unlock();
            return true;
        } catch (IllegalMonitorStateException lost) {
            return false;
        }
    }
}
