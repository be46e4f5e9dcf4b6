import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.client.RedisException;
import org.redisson.config.Config;

/** Holds each kind of exclusive lock without end, beside one lock that has no maximum. See test_max_hold.py. */
public class HungJobs {
    static RedissonClient connect(String address) {
        var config = new Config().setLockWatchdogTimeout(6000);
        config.useSingleServer().setAddress("redis://" + address);
        return Redisson.create(config);
    }

    static Map<String, RLock> locks(RedissonClient client) {
        var locks = new LinkedHashMap<String, RLock>();
        locks.put("plain", client.getLock("job:plain"));
        locks.put("fair", client.getFairLock("job:fair"));
        locks.put("spin", client.getSpinLock("job:spin"));
        locks.put("fenced", client.getFencedLock("job:fenced"));
        locks.put("write", client.getReadWriteLock("job:write").writeLock());
        return locks;
    }

    static String reenter(RLock lock) {
        try {
            return "granted " + lock.tryLock();
        } catch (RedisException error) {
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                if (String.valueOf(cause.getMessage()).contains("ERR lock-max-hold")) return "refused";
            }
            throw error;
        }
    }

    public static void main(String[] arguments) throws InterruptedException {
        RedissonClient holder = connect(arguments[0]), other = connect(arguments[0]);
        Map<String, RLock> hung = locks(holder), wanted = locks(other);
        RLock slow = holder.getLock("job:slow"), leader = holder.getLock("leader");
        leader.lock();
        slow.lock();
        hung.values().forEach(RLock::lock);

        Thread.sleep(3500);
        hung.forEach((kind, lock) -> System.out.println(kind + " " + reenter(lock) + " " + wanted.get(kind).isLocked()));
        slow.unlock();
        System.out.println("slow " + slow.isLocked());

        for (var entry : wanted.entrySet()) {
            System.out.println(entry.getKey() + " " + entry.getValue().tryLock(20, 60, TimeUnit.SECONDS));
        }
        Thread.sleep(3000);
        System.out.println("leader " + leader.isHeldByCurrentThread());
        System.exit(0);
    }
}
