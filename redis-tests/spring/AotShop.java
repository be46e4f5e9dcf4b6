package aot;

import holdfast.spring.CurrentLock;
import holdfast.spring.DistributedLock;
import holdfast.spring.HoldfastAutoConfiguration;
import java.io.File;
import java.io.InputStream;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.ArrayList;
import java.util.List;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.autoconfigure.aop.AopAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.annotation.Profile;

/** An application for a build with AOT. The profile {@code wrong} adds a lazy bean with a call on {@code this}. */
@Configuration(proxyBeanMethods = false)
@ImportAutoConfiguration({AopAutoConfiguration.class, HoldfastAutoConfiguration.class})
@Import(AotShop.Shop.class)
public class AotShop {
    static class Shop {
        @Autowired
        ObjectProvider<Shop> self;

        @DistributedLock(key = "'articles:' + #id")
        public String sell(long id) {
            return CurrentLock.hold().keys().getFirst();
        }

        public String checkOut() {
            return self.getObject().sell(7);
        }
    }

    static class Wrong extends Shop {
        @Override
        public String checkOut() {
            return sell(7);
        }
    }

    /** Runs the application as a native image would see it: its classes exist, but not their files. */
    static class WithoutClassFiles {
        static void main(String[] arguments) throws Exception {
            List<URL> path = new ArrayList<>();
            for (String entry : System.getProperty("java.class.path").split(File.pathSeparator)) {
                path.add(new File(entry).toURI().toURL());
            }
            ClassLoader loader = new URLClassLoader(path.toArray(URL[]::new), ClassLoader.getPlatformClassLoader()) {
                @Override
                public InputStream getResourceAsStream(String name) {
                    return name.startsWith("aot/") ? null : super.getResourceAsStream(name);
                }
            };
            Thread.currentThread().setContextClassLoader(loader);
            loader.loadClass("aot.AotShop").getMethod("main", String[].class).invoke(null, (Object) arguments);
        }
    }

    @Bean
    @Lazy
    @Profile("wrong")
    Wrong wrong() {
        return new Wrong();
    }

    /** Prints the key that a call through the bean's own proxy has held. */
    public static void main(String[] arguments) {
        SpringApplication application = new SpringApplication(AotShop.class);
        application.setWebApplicationType(WebApplicationType.NONE);
        try (var context = application.run(arguments)) {
            System.out.println("has held " + context.getBean(Shop.class).checkOut());
        }
    }
}
