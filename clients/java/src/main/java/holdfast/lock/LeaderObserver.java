package holdfast.lock;

import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;

/** Follows an election, with a connection of its own. It can miss a leader, but never the present one. */
public final class LeaderObserver implements AutoCloseable {
    private final Session session;
    private final Pipeline pipeline;
    private final String key;
    /** Only the loop uses this. */
    private boolean isClosed;
    /** No leader has the token 1, so the first reply comes at once. */
    private volatile long knownToken = 1;

    LeaderObserver(Session session, String key) {
        this.session = session;
        this.pipeline = new Pipeline(session.loop, session.nodes);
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
        long token = (Long) values.getFirst();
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
        session.loop.execute(() -> {
            isClosed = true;
            pipeline.close();
        });
    }

    private List<Object> watch() throws InterruptedException {
        CompletableFuture<List<Object>> call = new CompletableFuture<>();
        session.loop.execute(() -> send(call));
        try {
            return call.get();
        } catch (ExecutionException failed) {
            throw Errors.rethrown(failed);
        } finally {
            call.cancel(false);
        }
    }

    private void send(CompletableFuture<List<Object>> call) {
        if (isClosed) {
            call.completeExceptionally(new LockException.Closed());
            return;
        }
        List<Object> words = List.of("LOCKWATCH", key, knownToken, "BLOCK", Waits.BLOCK_MILLIS);
        session.query(pipeline, words, Waits.BLOCK_MILLIS, call);
    }
}
