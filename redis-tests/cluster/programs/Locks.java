import java.time.Duration;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.client.RedisException;
import org.redisson.config.Config;
import org.redisson.config.ConstantDelay;
import org.redisson.config.SentinelServersConfig;

/**
 * Takes new locks with Redisson, with the settings that the manual recommends. Prints the time of each lock in ms.
 * Arguments: the Sentinel ports. PASSWORD is that of the leader.
 */
public class Locks {
    public static void main(String[] ports) throws Exception {
        Config config = new Config().setPassword(System.getenv("PASSWORD"));
        SentinelServersConfig servers = config.useSentinelServers().setMasterName("mymaster");
        servers.setTimeout(1000).setRetryDelay(new ConstantDelay(Duration.ofMillis(250))).setRetryAttempts(12);
        for (String port : ports) {
            servers.addSentinelAddress("redis://127.0.0.1:" + port);
        }
        RedissonClient client = Redisson.create(config);
        while (true) {
            try {
                if (client.getLock(UUID.randomUUID().toString()).tryLock(0, 30, TimeUnit.SECONDS)) {
                    System.out.println(System.currentTimeMillis());
                }
            } catch (RedisException error) {
                System.err.println(error.getMessage());
            }
            Thread.sleep(10);
        }
    }
}
