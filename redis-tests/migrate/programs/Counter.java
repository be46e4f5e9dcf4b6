import java.nio.file.*;
import java.util.concurrent.atomic.AtomicBoolean;
import org.redisson.Redisson;
import org.redisson.api.*;
import org.redisson.config.*;

/**
 * Increments the number in a file under a lock, until its input ends, and prints how often. Arguments: the address, the
 * password, and the file. Without a file, it holds another lock for all that time. The property `mode` says whether the
 * address is that of a Sentinel or a cluster.
 */
class Counter {
    public static void main(String[] arguments) throws Exception {
        Config config = new Config();
        config.setPassword(arguments[1].isEmpty() ? null : arguments[1]);
        switch (System.getProperty("mode", "single")) {
            case "sentinel" -> config.useSentinelServers().setMasterName("shop").setCheckSentinelsList(false)
                    .addSentinelAddress(arguments[0]);
            case "cluster" -> config.useClusterServers().setShardedSubscriptionMode(ShardedSubscriptionMode.OFF)
                    .addNodeAddress(arguments[0]);
            default -> config.useSingleServer().setAddress(arguments[0]);
        }
        RedissonClient redisson = Redisson.create(config);
        RLock lock = redisson.getLock(arguments.length > 2 ? "stock" : "report");
        int count = 0;
        if (arguments.length == 2) {
            lock.lock();
            System.out.println("ready");
            System.in.read();
            lock.unlock();
        } else {
            AtomicBoolean runs = new AtomicBoolean(true);
            new Thread(() -> runs.set(new java.util.Scanner(System.in).hasNextLine())).start();
            System.out.println("ready");
            for (Path file = Path.of(arguments[2]); runs.get(); count++) {
                lock.lock();
                long number = Long.parseLong(Files.readString(file));
                Thread.sleep(20);
                Files.writeString(file, Long.toString(number + 1), StandardOpenOption.WRITE);
                lock.unlock();
                Thread.sleep(5);
            }
        }
        System.out.println(count);
        redisson.shutdown();
    }
}
