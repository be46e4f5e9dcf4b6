package holdfast.spring.test;

import holdfast.lock.junit.HoldfastServer;
import holdfast.spring.HoldfastAutoConfiguration;
import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.context.annotation.Import;

/**
 * Gives a {@code @SpringBootTest}, or a slice such as {@code @JdbcTest}, the starter and a real {@link HoldfastServer}.
 * The server lasts as long as the application context, and replaces the configured address, login and TLS.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.TYPE)
@Import(ContextServer.class)
@ImportAutoConfiguration(HoldfastAutoConfiguration.class)
public @interface WithHoldfastServer {}
