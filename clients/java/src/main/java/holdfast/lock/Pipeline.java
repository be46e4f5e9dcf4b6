package holdfast.lock;

import io.lettuce.core.RedisException;
import io.lettuce.core.api.StatefulConnection;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.function.Consumer;
import java.util.function.IntFunction;
import java.util.stream.IntStream;

/** One connection, which sends requests in their order, a batch at a time, and repeats them until a node replies. */
final class Pipeline {
    static final int MAX_BATCH = 256;

    private final Loop loop;
    private final Nodes nodes;
    private final Deque<Request> queue = new ArrayDeque<>();
    private StatefulConnection<String, String> connection;
    private int visitNumber;
    private boolean isRunning;
    private boolean isClosed;

    /**
     * The outcome of a request.
     *
     * @param values null after an error
     * @param sent the server ran the request after this time
     * @param isRepeated the request may have run before
     */
    record Reply(List<Object> values, Throwable error, Moment sent, boolean isRepeated) {}

    /** A command that is safe to repeat. A healthy server may delay its reply for {@code blockMillis}. */
    private static final class Request {
        final List<Object> words;
        final long blockMillis;
        final Consumer<Reply> onReply;
        int attempts;
        boolean isWithdrawn;

        Request(List<Object> words, long blockMillis, Consumer<Reply> onReply) {
            this.words = words;
            this.blockMillis = blockMillis;
            this.onReply = onReply;
        }
    }

    /** A request that has no reply yet. */
    interface Pending {
        /** Prevents further attempts, and the delivery of the reply. */
        void withdraw();
    }

    Pipeline(Loop loop, Nodes nodes) {
        this.loop = loop;
        this.nodes = nodes;
    }

    Pending send(List<Object> words, long blockMillis, Consumer<Reply> onReply) {
        Request request = new Request(words, blockMillis, onReply);
        queue.add(request);
        if (!isRunning) {
            isRunning = true;
            // After the tasks that wait in the loop, whose requests then join the batch.
            loop.execute(this::attempt);
        }
        return () -> request.isWithdrawn = true;
    }

    /** Repeats a request for up to {@code limitMillis}. After that time, the future never completes. */
    CompletableFuture<Reply> insist(List<Object> words, long limitMillis) {
        CompletableFuture<Reply> reply = new CompletableFuture<>();
        Future<?> limit = loop.after(limitMillis, send(words, 0, reply::complete)::withdraw);
        reply.thenRun(() -> limit.cancel(false));
        return reply;
    }

    /** Closes the connection. The caller has withdrawn its requests. */
    void close() {
        isClosed = true;
        nodes.close(connection);
    }

    private void attempt() {
        Nodes.Visit visit = nodes.current();
        if (queue.isEmpty()) {
            isRunning = false;
        } else if (nodes.isOpen(connection) && visitNumber == visit.number()) {
            exchange(visit);
        } else {
            nodes.close(connection);
            nodes.open(visit, visit.node().commands(), (opened, error) -> connected(visit, opened, error));
        }
    }

    private void connected(Nodes.Visit visit, StatefulConnection<String, String> opened, Throwable error) {
        connection = opened;
        visitNumber = visit.number();
        if (isClosed) {
            close();
        } else if (error == null) {
            exchange(visit);
        } else {
            List<Request> batch = takeBatch();
            settle(visit, batch, index -> new Reply(null, error, Moment.now(), false));
        }
    }

    private List<Request> takeBatch() {
        List<Request> batch = new ArrayList<>();
        while (batch.size() < MAX_BATCH && !queue.isEmpty()) {
            Request request = queue.remove();
            if (!request.isWithdrawn) {
                request.attempts++;
                batch.add(request);
            }
        }
        return batch;
    }

    private void exchange(Nodes.Visit visit) {
        List<Request> batch = takeBatch();
        if (batch.isEmpty()) {
            isRunning = false;
            return;
        }
        var commands = batch.stream().map(request -> Commands.of(request.words)).toList();
        Moment sent = Moment.now();
        try {
            connection.dispatch(commands);
        } catch (RedisException error) {
            commands.forEach(command -> command.completeExceptionally(error));
        }
        long limitMillis = visit.timeoutMillis() + batch.stream().mapToLong(request -> request.blockMillis).sum();
        var replied = CompletableFuture.allOf(commands.toArray(CompletableFuture<?>[]::new));
        loop.within(limitMillis, replied, (unused, timeout) -> settle(visit, batch, index -> commands.get(index)
                .handle((values, error) -> new Reply(values, error, sent, batch.get(index).attempts > 1))
                .getNow(new Reply(null, timeout, sent, false))));
    }

    /** Delivers the replies, and puts back the requests that need another attempt. */
    private void settle(Nodes.Visit visit, List<Request> batch, IntFunction<Reply> replyAt) {
        if (isClosed) {
            return;
        }
        List<Reply> replies = IntStream.range(0, batch.size()).mapToObj(replyAt).toList();
        Optional<Throwable> failure = replies.stream().map(Reply::error).filter(Errors::isTemporary).findFirst();
        if (failure.isPresent()) {
            nodes.failed(visit, failure.get());
            nodes.close(connection);
            queue.removeIf(request -> request.isWithdrawn);
        } else if (!batch.isEmpty()) {
            nodes.succeeded();
        }
        Deque<Request> failed = new ArrayDeque<>();
        for (int index = 0; index < batch.size(); index++) {
            Request request = batch.get(index);
            if (Errors.isTemporary(replies.get(index).error) && !nodes.seemWrong(request.attempts)) {
                failed.push(request);
            } else if (!request.isWithdrawn) {
                request.onReply.accept(replies.get(index));
            }
        }
        failed.forEach(queue::push);
        loop.after(failed.isEmpty() ? 0 : Nodes.FAILOVER_PAUSE_MILLIS, this::attempt);
    }
}
