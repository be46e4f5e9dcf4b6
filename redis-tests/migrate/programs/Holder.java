import java.util.*;
import org.redisson.Redisson;
import org.redisson.api.*;
import org.redisson.config.Config;

/**
 * Holds a plain, a fair, a read and a write lock for each lease, while a rival tries to take them. Two seconds after
 * its input has ended, it prints "kept", or the lost locks. Arguments: the address, and the leases in ms.
 */
class Holder {
    static volatile boolean runs = true;

    static RedissonClient connect(String address, long leaseMs) {
        Config config = new Config();
        config.setLockWatchdogTimeout(leaseMs).useSingleServer().setAddress(address);
        return Redisson.create(config);
    }

    public static void main(String[] arguments) throws Exception {
        RedissonClient rival = connect(arguments[0], 30_000);
        List<RLock> held = new ArrayList<>(), wanted = new ArrayList<>(), shared = new ArrayList<>();
        for (String lease : Arrays.copyOfRange(arguments, 1, arguments.length)) {
            RedissonClient holder = connect(arguments[0], Long.parseLong(lease));
            held.addAll(List.of(holder.getLock("plain:" + lease), holder.getLock("second:" + lease),
                    holder.getFairLock("fair:" + lease), holder.getReadWriteLock("read:" + lease).readLock(),
                    holder.getReadWriteLock("write:" + lease).writeLock()));
            wanted.addAll(List.of(rival.getLock("plain:" + lease), rival.getLock("second:" + lease),
                    rival.getFairLock("fair:" + lease), rival.getReadWriteLock("read:" + lease).writeLock(),
                    rival.getReadWriteLock("write:" + lease).readLock()));
            shared.add(rival.getReadWriteLock("read:" + lease).readLock());
        }
        held.forEach(RLock::lock);

        Set<String> lost = Collections.synchronizedSet(new TreeSet<>());
        Thread attempts = new Thread(() -> {
            while (runs) {
                // A reader that leaves deletes the lock, unless the key with the lease of another reader exists.
                shared.stream().filter(RLock::tryLock).forEach(RLock::unlock);
                wanted.stream().filter(RLock::tryLock).forEach(lock -> lost.add(lock.getName()));
                java.util.concurrent.locks.LockSupport.parkNanos(20_000_000);
            }
        });
        attempts.setUncaughtExceptionHandler((thread, error) -> lost.add(error.toString()));
        attempts.start();
        System.out.println("ready");
        System.in.read();
        Thread.sleep(2000);
        runs = false;
        attempts.join();

        held.stream().filter(lock -> !lock.isHeldByCurrentThread()).forEach(lock -> lost.add(lock.getName()));
        System.out.println(lost.isEmpty() ? "kept" : lost);
        System.exit(0);
    }
}
