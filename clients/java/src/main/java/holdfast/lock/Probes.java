package holdfast.lock;

import io.lettuce.core.api.StatefulConnection;
import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.function.BiConsumer;

/** Asks a node whether it leads, and to which cluster it belongs. */
final class Probes {
    private final Loop loop;
    private final Connections connections;

    /** A leader serves through this node. {@code ids} is empty unless it is holdfast. */
    record Answer(Node node, boolean leads, Set<String> ids) {
        boolean contradicts(Answer other) {
            return Collections.disjoint(ids, other.ids);
        }

        String describeContradiction(Answer other) {
            return node + " and " + other.node + " are not nodes of the same cluster, so each grants its own locks";
        }
    }

    Probes(Loop loop, Connections connections) {
        this.loop = loop;
        this.connections = connections;
    }

    void ask(Node node, long timeoutMillis, BiConsumer<Answer, Throwable> action) {
        connections.open(node, Node::connect, timeoutMillis, (connection, failure) -> {
            if (failure != null) {
                action.accept(null, failure);
                return;
            }
            identify(node, connection, timeoutMillis, (answer, error) -> {
                connections.close(connection);
                action.accept(answer, error);
            });
        });
    }

    /** Leaves the connection open. */
    void identify(Node node, StatefulConnection<String, String> connection, long timeoutMillis,
            BiConsumer<Answer, Throwable> action) {
        // The version that Lettuce has negotiated.
        var hello = Commands.of(List.of("HELLO", 3, "WITHIDS"));
        loop.within(timeoutMillis, Commands.dispatch(connection, List.of(hello)), (_, error) -> {
            // Redis does not know WITHIDS.
            if (error != null && !Errors.isReply(error, "ERR Syntax error")) {
                action.accept(null, error);
                return;
            }
            List<Object> values = error == null ? hello.join() : List.of();
            int at = values.indexOf("ids");
            List<String> ids = at < 0 ? List.of() : List.of(String.valueOf(values.get(at + 1)).split(" "));
            action.accept(new Answer(node, values.contains("master"), Set.copyOf(ids)), null);
        });
    }
}
