import io.lettuce.core.RedisURI;
import io.lettuce.core.SetArgs;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import java.time.Duration;
import java.util.List;
import java.util.UUID;
import java.util.function.Function;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisCluster;
import redis.clients.jedis.params.SetParams;

/** Takes locks with the cluster client of Jedis or Lettuce, which the first argument names. See cluster_mode.py. */
public class ClusterLocks {
    private static final long LEASE_MS = 600_000;

    public static void main(String[] arguments) throws InterruptedException {
        List<Integer> ports = Stream.of(arguments).skip(2).map(Integer::valueOf).toList();
        Function<String, String> take = arguments[0].equals("Jedis") ? withJedis(ports) : withLettuce(ports);
        for (String key = arguments[1]; ; key = UUID.randomUUID().toString()) {
            try {
                if ("OK".equals(take.apply(key))) {
                    System.out.println(System.currentTimeMillis());
                }
            } catch (RuntimeException error) {
                System.err.println(error.getMessage());
            }
            Thread.sleep(50);
        }
    }

    private static Function<String, String> withJedis(List<Integer> ports) {
        var nodes = ports.stream().map(port -> new HostAndPort("127.0.0.1", port)).collect(Collectors.toSet());
        JedisCluster client = new JedisCluster(nodes);
        return key -> client.set(key, "token", SetParams.setParams().nx().px(LEASE_MS));
    }

    private static Function<String, String> withLettuce(List<Integer> ports) {
        List<RedisURI> nodes = ports.stream().map(port -> RedisURI.create("127.0.0.1", port)).toList();
        boolean followsManual = System.getenv("DEFAULT_SETTINGS") == null;
        if (followsManual) {
            nodes.forEach(node -> node.setTimeout(Duration.ofSeconds(2)));
        }
        RedisClusterClient client = RedisClusterClient.create(nodes);
        if (followsManual) {
            var refresh = ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(1)).build();
            client.setOptions(ClusterClientOptions.builder().topologyRefreshOptions(refresh).build());
        }
        var commands = client.connect().sync();
        return key -> commands.set(key, "token", SetArgs.Builder.nx().px(LEASE_MS));
    }
}
