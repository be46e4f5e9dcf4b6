package holdfast.lock;

import io.lettuce.core.pubsub.RedisPubSubAdapter;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;
import java.util.function.Consumer;

/** Keeps a subscription to the channel of the turns for as long as owners wait. */
final class Subscriber implements Nodes.User {
    private static final long PING_MILLIS = 1000;
    /** The subscription outlasts the waits, so that a key that is often busy does not cost a connection each time. */
    private static final long LINGER_MILLIS = 10_000;

    final String channel = "holdfast_queue:" + OwnerIds.randomWord();

    private final Loop loop;
    private final Nodes nodes;
    private final Waits waits;
    private boolean isWanted;
    private Subscription current;

    Subscriber(Loop loop, Nodes nodes, Waits waits) {
        this.loop = loop;
        this.nodes = nodes;
        this.waits = waits;
    }

    boolean isSubscribed() {
        return current != null && current.isConfirmed;
    }

    void start() {
        isWanted = true;
        resume();
    }

    @Override
    public boolean isStalled() {
        return isWanted && waits.needMessages() && (current == null || current.isSilent);
    }

    @Override
    public void resume() {
        if (current == null && isStalled() && nodes.mayConnect(this)) {
            current = new Subscription();
            nodes.connections.open(nodes.current(), Node::connectPubSub, nodes.timeouts.limitMillis(), current::opened);
        }
    }

    @Override
    public void leave() {
        if (current != null) {
            nodes.connections.close(current.connection);
            current = null;
        }
    }

    /** The waiters get the error with their next request, or start this again. */
    @Override
    public void refuse(Throwable error) {
        isWanted &= current != null;
    }

    /** The subscription at one node. It has ended unless it is the current one. */
    private final class Subscription extends RedisPubSubAdapter<String, String> {
        StatefulRedisPubSubConnection<String, String> connection;
        boolean isConfirmed;
        boolean isSilent;
        long idleMillis;

        @Override
        public void message(String from, String owner) {
            // Without an owner, the server has suspended the places.
            loop.execute(owner.isEmpty() ? waits::repeatAll : () -> waits.takeTurn(owner));
        }

        void opened(StatefulRedisPubSubConnection<String, String> opened, Throwable failure) {
            if (current != this || failure != null) {
                nodes.connections.close(opened);
                end(failure);
                return;
            }
            connection = opened;
            connection.addListener(this);
            nodes.connections.onBreak(connection, () -> end(waits.needMessages() ? Errors.disconnected() : null));
            await(connection.async().subscribe(channel), error -> {
                if (error != null) {
                    end(error);
                } else if (current == this) {
                    isConfirmed = true;
                    waits.repeatAll();
                    loop.after(PING_MILLIS, this::ping);
                }
            });
        }

        private void ping() {
            idleMillis = waits.needMessages() ? 0 : idleMillis + PING_MILLIS;
            if (current != this || idleMillis > LINGER_MILLIS) {
                end(null);
                return;
            }
            if (idleMillis > 0) {
                loop.after(PING_MILLIS, this::ping);
                return;
            }
            await(connection.async().ping(), error -> {
                // A refused PING is a sign of life, too.
                if (Errors.isTemporary(error)) {
                    end(error);
                } else {
                    loop.after(PING_MILLIS, this::ping);
                }
            });
        }

        private void await(CompletionStage<?> command, Consumer<Throwable> action) {
            Future<?> patience = loop.after(nodes.timeouts.patienceMillis(), () -> {
                isSilent = true;
                nodes.searchAll();
            });
            loop.within(nodes.timeouts.limitMillis(), command, (_, error) -> {
                patience.cancel(false);
                isSilent = false;
                action.accept(error);
            });
        }

        private void end(Throwable error) {
            if (current != this) {
                return;
            }
            leave();
            isWanted = nodes.mayCure(error);
            if (isWanted) {
                nodes.failed(error, isConfirmed);
            } else if (error != null) {
                waits.fallBack();
                waits.repeatAll();
            }
        }
    }
}
