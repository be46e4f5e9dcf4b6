package holdfast.lock;

import io.lettuce.core.RedisException;
import io.lettuce.core.pubsub.RedisPubSubAdapter;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;

/** Keeps a subscription to the channel of the turns for as long as owners wait. */
final class Subscriber {
    private static final long PING_MILLIS = 1000;

    final String channel = "holdfast_queue:" + Claim.randomWord();

    private final Loop loop;
    private final Nodes nodes;
    private final Waits waits;
    private boolean isRunning;
    private boolean isSubscribed;

    Subscriber(Loop loop, Nodes nodes, Waits waits) {
        this.loop = loop;
        this.nodes = nodes;
        this.waits = waits;
    }

    boolean isSubscribed() {
        return isSubscribed;
    }

    void start() {
        if (!isRunning) {
            subscribeIfNeeded();
        }
    }

    private void subscribeIfNeeded() {
        isRunning = waits.needMessages();
        if (isRunning) {
            Nodes.Visit visit = nodes.current();
            nodes.open(visit, visit.node().messages(), new Subscription(visit)::connected);
        }
    }

    /** The subscription at one node. */
    private final class Subscription extends RedisPubSubAdapter<String, String> {
        private final Nodes.Visit visit;
        private StatefulRedisPubSubConnection<String, String> connection;
        private boolean hasEnded;

        Subscription(Nodes.Visit visit) {
            this.visit = visit;
        }

        @Override
        public void message(String from, String owner) {
            // Without an owner, the server has suspended the places.
            loop.execute(owner.isEmpty() ? waits::repeatAll : () -> waits.takeTurn(owner));
        }

        void connected(StatefulRedisPubSubConnection<String, String> opened, Throwable failure) {
            if (failure != null) {
                end(failure);
                return;
            }
            connection = opened;
            connection.addListener(this);
            nodes.onDisconnect(connection, () -> end(new RedisException("the connection was closed")));
            loop.within(visit.timeoutMillis(), connection.async().subscribe(channel), (unused, error) -> {
                if (error != null) {
                    end(error);
                } else if (!hasEnded) {
                    isSubscribed = true;
                    waits.repeatAll();
                    loop.after(PING_MILLIS, this::ping);
                }
            });
        }

        private void ping() {
            if (hasEnded || !waits.needMessages()) {
                end(null);
                return;
            }
            loop.within(visit.timeoutMillis(), connection.async().ping(), (unused, error) -> {
                // A refused PING is a sign of life, too.
                if (Errors.isTemporary(error)) {
                    end(error);
                } else {
                    loop.after(PING_MILLIS, this::ping);
                }
            });
        }

        private void end(Throwable error) {
            if (hasEnded) {
                return;
            }
            hasEnded = true;
            isSubscribed = false;
            nodes.close(connection);
            if (Errors.isTemporary(error)) {
                nodes.failed(visit, error);
            } else if (error != null) {
                waits.fallBack();
                waits.repeatAll();
            }
            loop.after(error == null ? 0 : Nodes.FAILOVER_PAUSE_MILLIS, Subscriber.this::subscribeIfNeeded);
        }
    }
}
