import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisException;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SetArgs;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import java.util.UUID;

/**
 * Takes new locks with Lettuce, with the settings that the manual recommends. Prints the time of each lock in ms.
 * Arguments: the Sentinel ports.
 */
public class LettuceLocks {
    public static void main(String[] ports) throws InterruptedException {
        String nodes = "127.0.0.1:" + String.join(",127.0.0.1:", ports);
        RedisURI uri = RedisURI.create("redis-sentinel://" + nodes + "?timeout=2s#mymaster");
        var commands = MasterReplica.connect(RedisClient.create(), StringCodec.UTF8, uri).sync();
        for (; ; Thread.sleep(10)) {
            try {
                if (commands.set(UUID.randomUUID().toString(), "token", SetArgs.Builder.nx().px(30_000)) != null) {
                    System.out.println(System.currentTimeMillis());
                }
            } catch (RedisException error) {
                System.err.println(error.getMessage());
            }
        }
    }
}
