package holdfast.spring;

import java.util.Map;
import org.apache.commons.logging.LogFactory;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;

/** Keeps Spring Data Redis on Jedis. The starter brings Lettuce, which Boot would otherwise prefer. */
final class JedisDefault implements ApplicationContextInitializer<ConfigurableApplicationContext> {
    private static final String PREFIX = "spring.data.redis.";
    private static final String CLIENT_TYPE = PREFIX + "client-type";

    @Override
    public void initialize(ConfigurableApplicationContext context) {
        Binder binder = Binder.get(context.getEnvironment());
        if (!Present.has("redis.clients.jedis.Jedis")
                || !Present.has("org.springframework.data.redis.connection.RedisConnectionFactory")
                || binder.bind(CLIENT_TYPE, String.class).isBound() || configures(binder, "lettuce")) {
            return;
        }
        context.getEnvironment().getPropertySources()
                .addLast(new MapPropertySource("holdfastJedis", Map.of(CLIENT_TYPE, "jedis")));
        if (!configures(binder, "jedis")) {
            // The class path does not tell whether the application had Lettuce too.
            LogFactory.getLog(JedisDefault.class).warn("Spring Data Redis uses Jedis, because Lettuce may be on the"
                    + " class path only for holdfast. Set " + CLIENT_TYPE + " to jedis or lettuce to choose yourself.");
        }
    }

    private static boolean configures(Binder binder, String client) {
        return binder.bind(PREFIX + client, Bindable.mapOf(String.class, Object.class)).isBound();
    }
}
