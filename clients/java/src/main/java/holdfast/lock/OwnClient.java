package holdfast.lock;

import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.resource.ClientResources;
import io.lettuce.core.resource.NettyCustomizer;
import io.netty.bootstrap.Bootstrap;
import io.netty.channel.ChannelOption;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** The client of Lettuce that the library creates for URLs. It closes its connections with a reset. */
final class OwnClient extends RedisClient {
    /** After a normal close, the kernel keeps sending a lost LOCK, which could arrive after its owner has finished. */
    private static final NettyCustomizer RESET_ON_CLOSE = new NettyCustomizer() {
        @Override
        public void afterBootstrapInitialized(Bootstrap bootstrap) {
            bootstrap.option(ChannelOption.SO_LINGER, 0);
        }
    };

    OwnClient(ClientOptions options) {
        super(ClientResources.builder().nettyCustomizer(RESET_ON_CLOSE).build(), new RedisURI());
        setOptions(options);
    }

    /** Also stops the threads, which Lettuce does only for resources that it has created. */
    @Override
    public CompletableFuture<Void> shutdownAsync(long quietPeriod, long timeout, TimeUnit unit) {
        CompletableFuture<Void> stopped = new CompletableFuture<>();
        super.shutdownAsync(quietPeriod, timeout, unit).whenComplete((_, error) ->
                getResources().shutdown(quietPeriod, timeout, unit).addListener(done -> stopped.complete(null)));
        return stopped;
    }
}
