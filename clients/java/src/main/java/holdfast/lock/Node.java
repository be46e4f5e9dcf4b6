package holdfast.lock;

import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Function;

/** One way to a server. Both functions get a timeout, and block until they have a new connection. */
record Node(
        Function<Duration, StatefulConnection<String, String>> commands,
        Function<Duration, StatefulRedisPubSubConnection<String, String>> messages) {

    static Node at(RedisClient client, RedisURI uri) {
        Function<Duration, RedisURI> limited = timeout -> RedisURI.builder(uri).withTimeout(timeout).build();
        return new Node(limited.andThen(client::connect), limited.andThen(client::connectPubSub));
    }

    static Node of(RedisClient client) {
        return new Node(timeout -> client.connect(), timeout -> client.connectPubSub());
    }

    static Node of(RedisClusterClient client) {
        return new Node(timeout -> client.connect(), timeout -> client.connectPubSub());
    }

    static List<RedisURI> parse(String urls) {
        List<RedisURI> uris = new ArrayList<>();
        for (String url : urls.strip().split("\\s*,\\s*", -1)) {
            String full = url.contains("://") ? url.replaceFirst("^unix:", "redis-socket:") : "redis://" + url;
            try {
                uris.add(RedisURI.create(full));
            } catch (IllegalArgumentException | IllegalStateException quotesThePassword) {
                throw new IllegalArgumentException(
                        "URL " + (uris.size() + 1) + " is not redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB]");
            }
        }
        if (uris.stream().map(RedisURI::getDatabase).distinct().count() > 1) {
            throw new IllegalArgumentException("all URLs must name the same database");
        }
        return uris;
    }
}
