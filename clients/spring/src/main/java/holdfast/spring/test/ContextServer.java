package holdfast.spring.test;

import holdfast.lock.junit.HoldfastServer;
import java.util.Map;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.MapPropertySource;

/** The server of one application context. Spring creates it before the other beans, and so destroys it after them. */
final class ContextServer implements BeanFactoryPostProcessor, DisposableBean {
    private final HoldfastServer server = new HoldfastServer();

    @Override
    public void postProcessBeanFactory(ConfigurableListableBeanFactory beans) {
        beans.getBean(ConfigurableEnvironment.class).getPropertySources().addFirst(new MapPropertySource(
                "holdfastServer",
                Map.of("holdfast.url", server.url(), "holdfast.password", "", "holdfast.ssl.bundle", "")));
    }

    @Override
    public void destroy() {
        server.stop();
    }
}
