package holdfast.lock;

import io.lettuce.core.AbstractRedisClient;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;
import java.time.Duration;
import java.util.Objects;

/** One way to a server. Its methods block until they have a new connection. */
final class Node {
    /** Null for a client of the user, which has its own address and timeout. */
    private final RedisURI uri;

    Node(RedisURI uri) {
        this.uri = uri;
    }

    StatefulConnection<String, String> connect(AbstractRedisClient client, Duration timeout) {
        if (client instanceof RedisClient plain) {
            return uri == null ? plain.connect() : plain.connect(limited(timeout));
        }
        return ((RedisClusterClient) client).connect();
    }

    StatefulRedisPubSubConnection<String, String> connectPubSub(AbstractRedisClient client, Duration timeout) {
        if (client instanceof RedisClient plain) {
            return uri == null ? plain.connectPubSub() : plain.connectPubSub(limited(timeout));
        }
        return ((RedisClusterClient) client).connectPubSub();
    }

    /** Without the login. */
    @Override
    public String toString() {
        if (uri == null) {
            return "the server of the given client";
        } else if (uri.getHost() == null) {
            return Objects.toString(uri.getSocket(), uri.getSentinelMasterId());
        }
        return (uri.getHost().contains(":") ? "[" + uri.getHost() + "]" : uri.getHost()) + ":" + uri.getPort();
    }

    private RedisURI limited(Duration timeout) {
        return RedisURI.builder(uri).withTimeout(timeout).build();
    }
}
