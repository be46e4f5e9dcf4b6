package holdfast.lock;

import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;

/** Follows an election, with a connection of its own. It can miss a leader, but never the present one. */
public final class LeaderObserver implements AutoCloseable {
    private final Loop loop;
    private final Pipeline pipeline;
    private final String key;
    /** Only the loop uses these two. */
    private final Set<CompletableFuture<?>> calls = new HashSet<>();
    private boolean isClosed;
    /** No leader has the token 1, so the first reply comes at once. */
    private volatile long knownToken = 1;

    LeaderObserver(Loop loop, Nodes nodes, String key) {
        this.loop = loop;
        this.pipeline = new Pipeline(loop, nodes);
        this.key = Objects.requireNonNull(key);
    }

    /**
     * Returns the present leader at the first call, and then waits for each change. Empty while no candidate leads. An
     * outage is no error, unless no server has ever answered.
     */
    public Optional<Leader> next() throws InterruptedException {
        List<Object> values;
        do {
            values = watch();
        } while (values.isEmpty());
        long token = (Long) values.get(0);
        knownToken = token;
        if (token == 0) {
            return Optional.empty();
        }
        String owner = (String) values.get(1);
        int slash = owner.lastIndexOf('/');
        return Optional.of(new Leader(slash < 0 ? owner : owner.substring(0, slash), token));
    }

    /** Closes the connection. A call of {@link #next} ends with {@link LockException.Closed}. */
    @Override
    public void close() {
        loop.execute(() -> {
            isClosed = true;
            calls.forEach(call -> call.completeExceptionally(new LockException.Closed()));
            pipeline.close();
        });
    }

    private List<Object> watch() throws InterruptedException {
        CompletableFuture<Pipeline.Reply> call = new CompletableFuture<>();
        loop.execute(() -> send(call));
        try {
            Pipeline.Reply reply = call.get();
            if (reply.error() != null) {
                throw Errors.classify(reply.error());
            }
            return reply.values();
        } catch (ExecutionException closed) {
            throw Errors.rethrown(closed);
        } finally {
            call.cancel(false);
        }
    }

    private void send(CompletableFuture<Pipeline.Reply> call) {
        if (isClosed) {
            call.completeExceptionally(new LockException.Closed());
            return;
        }
        List<Object> words = List.of("LOCKWATCH", key, knownToken, "BLOCK", Waits.BLOCK_MILLIS);
        Pipeline.Pending pending = pipeline.send(words, Waits.BLOCK_MILLIS, call::complete);
        calls.add(call);
        call.whenCompleteAsync((reply, error) -> {
            calls.remove(call);
            pending.withdraw();
        }, loop);
    }
}
