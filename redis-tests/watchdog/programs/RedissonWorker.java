import java.util.ArrayDeque;
import java.util.Scanner;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.redisson.Redisson;
import org.redisson.RedissonFairLock;
import org.redisson.api.RLock;
import org.redisson.command.CommandAsyncExecutor;
import org.redisson.config.Config;

/** Takes and releases Redisson's locks as workers.py describes. The key chooses the kind, and holds can be nested. */
public class RedissonWorker {
    static RLock lockOf(Redisson client, String key) throws Exception {
        return switch (key) {
            case "job:fair" -> client.getFairLock(key);
            case "job:write" -> client.getReadWriteLock(key).writeLock();
            // Waiters go stale after one second instead of five minutes.
            case "job:short-slot" -> RedissonFairLock.class
                    .getConstructor(CommandAsyncExecutor.class, String.class, long.class)
                    .newInstance(client.getCommandExecutor(), key, 1000L);
            default -> client.getLock(key);
        };
    }

    public static void main(String[] arguments) throws Exception {
        Config config = new Config();
        config.useSingleServer().setAddress("redis://127.0.0.1:" + arguments[0]).setClientName(arguments[1]);
        config.setLockWatchdogTimeout(1000);
        Redisson client = (Redisson) Redisson.create(config);
        var held = new ArrayDeque<RLock>();
        for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
            String line = input.next();
            try {
                switch (line) {
                    case "release" -> held.pop().unlock();
                    case "burst" -> IntStream.range(0, 100)
                            .mapToObj(n -> client.getLock("job:burst:" + n).lockAsync(1, TimeUnit.SECONDS)).toList()
                            .forEach(grant -> grant.toCompletableFuture().join());
                    default -> {
                        held.push(lockOf(client, line));
                        // Without a lease time, Redisson renews the lock.
                        held.peek().lock(line.equals("job:renewed") ? -1 : 1, TimeUnit.SECONDS);
                    }
                }
                System.out.println(line.equals("release") ? "released" : "locked");
            } catch (IllegalMonitorStateException lost) {
                System.out.println("lost");
            }
        }
    }
}
