import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.BaseConfig;
import org.redisson.config.Config;

/**
 * Runs the step that each line of the input names, with Redisson 3 or 4, and prints "ok" or the error. Arguments: the
 * Sentinel ports. Properties: the number of `clients`, `retryAttempts`, and the `address` of one node to use instead of
 * Sentinel. All other settings are the defaults.
 */
public class Steps {
    private static RedissonClient connect(String[] ports) {
        Config config = new Config();
        String address = System.getProperty("address");
        String[] sentinels = Arrays.stream(ports).map(port -> "redis://127.0.0.1:" + port).toArray(String[]::new);
        BaseConfig<?> servers = address != null
                ? config.useSingleServer().setAddress("redis://" + address)
                : config.useSentinelServers().setMasterName("mymaster").addSentinelAddress(sentinels);
        servers.setRetryAttempts(Integer.getInteger("retryAttempts", servers.getRetryAttempts()));
        return Redisson.create(config);
    }

    /** Takes a lock, reads it, and passes it to an owner that waits for the message about its release. */
    private static void use(RedissonClient client) throws Exception {
        RLock lock = client.getLock(UUID.randomUUID().toString());
        lock.lock(10, TimeUnit.MINUTES);
        CompletableFuture<Void> next = lock.lockAsync(10, TimeUnit.MINUTES, Long.MAX_VALUE).toCompletableFuture();
        // Redisson reads from one replica after another.
        for (int read = 0; read < 20; read++) {
            if (!lock.isLocked()) {
                throw new IllegalStateException("a held lock is not locked");
            }
        }
        lock.unlock();
        next.get(30, TimeUnit.SECONDS);
    }

    public static void main(String[] ports) throws Exception {
        RedissonClient[] clients = new RedissonClient[Integer.getInteger("clients", 1)];
        for (int at = 0; at < clients.length; at++) {
            clients[at] = connect(ports);
        }
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            try {
                for (RedissonClient client : clients) {
                    switch (words[0]) {
                        case "use" -> use(client);
                        case "hold" -> client.getLock(words[1]).lock();
                        default -> throw new IllegalArgumentException(line);
                    }
                }
                System.out.println("ok");
            } catch (Exception error) {
                System.out.println(error.toString().replace('\n', ' '));
            }
        }
    }
}
