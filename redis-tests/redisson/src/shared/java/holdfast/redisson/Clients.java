package holdfast.redisson;

import java.util.function.Consumer;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import org.redisson.config.SingleServerConfig;

/** Redisson clients of the server under test: two for all tests, and others that a test opens itself. */
final class Clients {
    static final String ADDRESS = System.getProperty("server.address", "redis://127.0.0.1:6379");
    static final String PASSWORD = System.getProperty("server.password", "");
    static final boolean USES_CLUSTER = Boolean.getBoolean("server.cluster");

    private static RedissonClient first;
    private static RedissonClient second;

    private Clients() {
    }

    static synchronized RedissonClient first() {
        if (first == null) {
            first = open(config -> { });
        }
        return first;
    }

    static synchronized RedissonClient second() {
        if (second == null) {
            second = open(config -> { });
        }
        return second;
    }

    /** A new client, which the caller must shut down. */
    static RedissonClient open(Consumer<Config> settings) {
        if (!USES_CLUSTER) {
            return open(ADDRESS, settings, server -> { });
        }
        Config config = configure(settings);
        config.useClusterServers().addNodeAddress(ADDRESS).setPassword(PASSWORD.isEmpty() ? null : PASSWORD);
        return Redisson.create(config);
    }

    /** A new client of one server, in each mode. */
    static RedissonClient open(String address, Consumer<Config> settings, Consumer<SingleServerConfig> connection) {
        Config config = configure(settings);
        SingleServerConfig server = config.useSingleServer().setAddress(address);
        if (!PASSWORD.isEmpty()) {
            server.setPassword(PASSWORD);
        }
        connection.accept(server);
        return Redisson.create(config);
    }

    private static Config configure(Consumer<Config> settings) {
        Config config = new Config();
        Wire.choose(config);
        settings.accept(config);
        return config;
    }

    static RedissonClient withWatchdog(long timeoutMs) {
        return open(config -> config.setLockWatchdogTimeout(timeoutMs));
    }
}
