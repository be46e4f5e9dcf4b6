package holdfast.lock;

import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.protocol.AsyncCommand;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * One connection, which sends requests in their order, and repeats them until a node replies. On a fast link, requests
 * gather while two batches are in flight.
 */
final class Pipeline implements Nodes.User {
    static final int MAX_BATCH = 256;
    /** With one batch at a time, a release would wait for the commit of the batch before, and then for its own. */
    private static final int BATCHES_IN_FLIGHT = 2;
    /** Silence is counted in these steps, so that a pause of this process does not look like one of the node. */
    private static final long TICK_MILLIS = 50;

    private final Loop loop;
    private final Nodes nodes;
    private final Deque<Pending> queue = new ArrayDeque<>();
    private final Deque<Batch> inFlight = new ArrayDeque<>();
    private StatefulConnection<String, String> connection;
    /** Identifies the attempt to connect that is under way; otherwise null. */
    private Object connecting;
    private boolean isFlushDue;
    private boolean isHurried;
    private boolean isTicking;
    private long silentMillis;

    /**
     * The outcome of a request.
     *
     * @param values null after an error
     * @param sent the server ran the request after this time
     * @param isRepeated the request may have run before
     */
    record Reply(List<Object> values, Throwable error, Moment sent, boolean isRepeated) {}

    /** A request that is safe to repeat, and has no reply yet. */
    static final class Pending {
        private final Supplier<List<Object>> words;
        private final long blockMillis;
        private final Consumer<Reply> onReply;
        private int attempts;
        private boolean isWithdrawn;

        private Pending(Supplier<List<Object>> words, long blockMillis, Consumer<Reply> onReply) {
            this.words = words;
            this.blockMillis = blockMillis;
            this.onReply = onReply;
        }

        /** Prevents further attempts, and the delivery of the reply. */
        void withdraw() {
            isWithdrawn = true;
        }

        boolean wasSent() {
            return attempts > 0;
        }

        private void deliver(List<Object> values, Throwable error, Moment sent) {
            if (!isWithdrawn) {
                isWithdrawn = true;
                onReply.accept(new Reply(values, error, sent, attempts > 1));
            }
        }
    }

    private static final class Batch {
        final Moment sent = Moment.now();
        final List<Pending> requests = new ArrayList<>();
        final List<AsyncCommand<String, String, List<Object>>> commands = new ArrayList<>();
        long blockMillis;
    }

    Pipeline(Loop loop, Nodes nodes) {
        this.loop = loop;
        this.nodes = nodes;
    }

    /** Each attempt calls {@code words}. A healthy server may delay its reply for {@code blockMillis}. */
    Pending send(Supplier<List<Object>> words, long blockMillis, Consumer<Reply> onReply) {
        Pending request = new Pending(words, blockMillis, onReply);
        queue.add(request);
        resume();
        return request;
    }

    /** Like {@link #send}, without a wait for the batches in flight. */
    Pending sendAtOnce(Supplier<List<Object>> words, Consumer<Reply> onReply) {
        isHurried = true;
        return send(words, 0, onReply);
    }

    boolean isIdle() {
        return queue.isEmpty() && inFlight.isEmpty() && connecting == null;
    }

    boolean isConnected() {
        return connection != null;
    }

    /** Makes one attempt to connect, unless one is under way or no node is chosen. */
    void connect(Runnable onSuccess) {
        if (connecting != null || !nodes.mayConnect(this)) {
            return;
        }
        Object attempt = new Object();
        nodes.connect((opened, error) -> {
            if (connecting != attempt) {
                nodes.connections.close(opened);
                return;
            }
            connecting = null;
            connection = opened;
            silentMillis = 0;
            if (error == null) {
                nodes.connections.onBreak(opened, () -> fail(Errors.disconnected()));
                onSuccess.run();
                resume();
            } else if (nodes.mayCure(error)) {
                fail(error);
            } else {
                refuse(error);
            }
        });
        connecting = attempt;
        watchSilence();
    }

    /** Fails all requests, and closes the connection. */
    void close() {
        leave();
        refuse(new LockException.Closed());
        nodes.forget(this);
    }

    @Override
    public boolean isStalled() {
        if (connection != null) {
            return overdueMillis() >= nodes.timeouts.patienceMillis();
        }
        // Calls that give up during an outage must not pile up here.
        queue.removeIf(request -> request.isWithdrawn);
        return !queue.isEmpty();
    }

    @Override
    public void resume() {
        if (!isFlushDue && mayWrite()) {
            isFlushDue = true;
            // After the tasks that wait in the loop, whose requests then join the batch.
            loop.execute(this::flush);
        }
    }

    @Override
    public void leave() {
        if (connection != null && this == nodes.main) {
            nodes.checkHolds();
        }

        nodes.connections.close(connection);
        connection = null;
        connecting = null;
        silentMillis = 0;
        nodes.abandonedBatches.addAndGet(inFlight.size());
        while (!inFlight.isEmpty()) {
            new ArrayDeque<>(inFlight.removeLast().requests).descendingIterator().forEachRemaining(queue::push);
        }
        queue.removeIf(request -> request.isWithdrawn);
    }

    @Override
    public void refuse(Throwable error) {
        if (connection == null) {
            List<Pending> refused = List.copyOf(queue);
            queue.clear();
            refused.forEach(request -> request.deliver(null, error, Moment.now()));
        }
    }

    private boolean hasQueued() {
        while (!queue.isEmpty() && queue.peek().isWithdrawn) {
            queue.remove();
        }
        return !queue.isEmpty();
    }

    private boolean mayWrite() {
        return hasQueued() && (inFlight.size() < BATCHES_IN_FLIGHT || isHurried || nodes.timeouts.isLinkSlow());
    }

    private void flush() {
        isFlushDue = false;
        if (connection != null) {
            while (mayWrite()) {
                writeBatch();
            }
            isHurried = false;
        } else if (hasQueued()) {
            connect(() -> {});
        }
    }

    private void writeBatch() {
        Batch batch = new Batch();
        while (batch.requests.size() < MAX_BATCH && hasQueued()) {
            Pending request = queue.remove();
            request.attempts++;
            batch.requests.add(request);
            batch.commands.add(Commands.of(request.words.get()));
            batch.blockMillis += request.blockMillis;
        }
        inFlight.add(batch);
        watchSilence();
        Commands.dispatch(connection, batch.commands)
                .whenComplete((_, error) -> loop.execute(() -> settle(batch)));
    }

    /** Delivers the replies. The requests that need another attempt return to the queue. */
    private void settle(Batch batch) {
        if (!inFlight.contains(batch)) {
            return;
        }
        Throwable failure = null;
        for (var command : batch.commands) {
            if (failure == null && nodes.mayCure(Commands.errorOf(command))) {
                failure = Commands.errorOf(command);
            }
        }
        if (failure == null) {
            succeeded(batch);
        } else {
            fail(failure);
        }
        for (int index = 0; index < batch.requests.size(); index++) {
            var command = batch.commands.get(index);
            Throwable error = Commands.errorOf(command);
            if (!nodes.mayCure(error)) {
                batch.requests.get(index).deliver(error == null ? command.join() : null, error, batch.sent);
            }
        }
        resume();
    }

    private void succeeded(Batch batch) {
        inFlight.remove(batch);
        silentMillis = 0;
        nodes.succeeded();
        if (batch.blockMillis == 0) {
            nodes.timeouts.replied(batch.sent.monotonicMillis());
        }
    }

    /** The end of an idle connection says nothing about the node. */
    private void fail(Throwable error) {
        boolean hadWork = !inFlight.isEmpty() || hasQueued();
        boolean wasConnected = isConnected();
        leave();
        if (hadWork) {
            nodes.failed(error, wasConnected);
        }
    }

    private long overdueMillis() {
        return silentMillis - (inFlight.isEmpty() ? 0 : inFlight.peek().blockMillis);
    }

    private void watchSilence() {
        if (!isTicking) {
            isTicking = true;
            loop.after(TICK_MILLIS, this::tick);
        }
    }

    private void tick() {
        isTicking = false;
        if (inFlight.isEmpty() && connecting == null) {
            return;
        }
        watchSilence();
        // The first step may have begun before the request.
        boolean hasTimedOut = connection != null && overdueMillis() >= nodes.timeouts.limitMillis();
        silentMillis += TICK_MILLIS;
        long patienceMillis = nodes.timeouts.patienceMillis();
        if (hasTimedOut) {
            fail(Errors.timedOut());
        } else if (overdueMillis() >= patienceMillis && overdueMillis() % patienceMillis < TICK_MILLIS) {
            nodes.searchAll();
        }
    }
}
