package holdfast.spring;

import java.time.Duration;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The properties {@code holdfast.*}.
 *
 * @param url Addresses of the server or of all nodes, such as redis://a,b,c. Required.
 * @param username User for the password. Another one than "default" replaces the login of the URL.
 * @param password Password at all nodes, if the URL has none.
 * @param keyPrefix Text before each key.
 * @param ttl Default lease: how long a lock outlives a holder that has crashed.
 * @param timeout How long a node may take to reply.
 * @param drainTimeout How long a shutdown waits for locks that are still held after the executors have ended.
 * @param ssl Settings of TLS.
 */
@ConfigurationProperties("holdfast")
public record HoldfastProperties(
        String url,
        @DefaultValue("default") String username,
        String password,
        @DefaultValue("") String keyPrefix,
        @DefaultValue("30s") Duration ttl,
        @DefaultValue("2s") Duration timeout,
        @DefaultValue("30s") Duration drainTimeout,
        @DefaultValue Ssl ssl) {

    /**
     * The properties {@code holdfast.ssl.*}.
     *
     * @param bundle Name of an SSL bundle. It turns TLS on for all nodes.
     */
    public record Ssl(String bundle) {}

    /** Shows neither the password nor the URL, which can contain it. */
    @Override
    public String toString() {
        return "HoldfastProperties[username=" + username + ", keyPrefix=" + keyPrefix + ", ttl=" + ttl + "]";
    }
}
