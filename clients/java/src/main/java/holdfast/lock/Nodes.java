package holdfast.lock;

import io.lettuce.core.api.StatefulConnection;
import java.time.Duration;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/** Chooses the node that all connections of a client use. With one address, it only paces the attempts. */
final class Nodes {
    static final long FAILOVER_PAUSE_MILLIS = 50;
    /** How often each address may fail before the first reply of any server. */
    private static final int ATTEMPTS_WITHOUT_CONTACT = 2;
    /** The same after a timeout, whose cause may be this JVM: at its start, it loads classes during the handshake. */
    private static final int SLOW_ATTEMPTS_WITHOUT_CONTACT = 6;

    final Connections connections;
    final Timeouts timeouts;
    final Membership membership;
    /** Carries all requests that do not block, so a client that could ask for a lock can also renew it. */
    final Pipeline main;
    /** Counts the batches whose connection was given up before their reply. They may still reach a server. */
    final AtomicLong abandonedBatches = new AtomicLong();

    private final Loop loop;
    private final Reports reports;
    private final Leases leases;
    private final Probes probes;
    private final List<Node> all;
    private final Set<User> users = new LinkedHashSet<>();
    /** Null before the first choice. */
    private Node current;
    /** No connection has failed since the choice. */
    private boolean isUsable;
    private boolean isPausing;
    private Search search;
    /** Of the only address. */
    private int failures;
    /** Null after a success. */
    private Throwable lastError;
    /** A server has replied, so the addresses are right. */
    private boolean hasContact;
    private boolean hasTimedOut;

    /** The owner of one connection. */
    interface User {
        /** Whether it has work, and no connection that replies. */
        boolean isStalled();

        /** It may connect now. */
        void resume();

        /** It must close its connection, and keep its work for the next one. */
        void leave();

        /** No node will accept a connection, so work that needs a new one fails. */
        void refuse(Throwable error);
    }

    Nodes(Loop loop, Reports reports, Leases leases, Connections connections, List<Node> all, Duration timeout) {
        this.loop = loop;
        this.reports = reports;
        this.leases = leases;
        this.connections = connections;
        this.all = all;
        this.timeouts = new Timeouts(timeout);
        this.probes = new Probes(loop, connections);
        this.membership = new Membership(reports);
        this.main = new Pipeline(loop, this);
    }

    Node current() {
        return current;
    }

    /** If not, {@code user} is resumed or refused later. */
    boolean mayConnect(User user) {
        users.add(user);
        if (all.size() == 1 && !isPausing) {
            current = all.getFirst();
            return true;
        }
        if (!isUsable) {
            searchAll();
        }
        return isUsable;
    }

    /** Connects to the current node. {@code action} gets an error instead if another cluster answers there. */
    void connect(BiConsumer<StatefulConnection<String, String>, Throwable> action) {
        Node node = current;
        connections.open(node, Node::connect, timeouts.limitMillis(), (connection, failure) -> {
            // A single address is its own majority.
            if (failure != null || all.size() == 1) {
                action.accept(connection, failure);
                return;
            }
            probes.identify(node, connection, timeouts.limitMillis(), (answer, error) -> {
                Throwable refusal = error == null ? membership.check(answer) : error;
                if (refusal == null) {
                    action.accept(connection, null);
                } else {
                    connections.close(connection);
                    action.accept(null, refusal);
                }
            });
        });
    }

    /** Whether holds depend on a connection to the current node that still works. */
    boolean areRenewing() {
        return !leases.haveEnded() && main.isConnected() && !main.isStalled();
    }

    /** A working connection has ended. If the server has restarted without its data, the holders must learn it. */
    void checkHolds() {
        loop.execute(leases::renewNow);
    }

    void forget(User user) {
        users.remove(user);
    }

    /** Looks for a better node for as long as a user is stalled. */
    void searchAll() {
        if (all.size() > 1 && search == null && !isPausing) {
            search = new Search(loop, this, probes, all, current);
            loop.execute(search::start);
        }
    }

    /** Whether {@code running} has no result yet, and is still needed. */
    boolean continues(Search running) {
        if (search == running && users.stream().filter(User::isStalled).count() == 0) {
            search = null;
        }
        return search == running;
    }

    void choose(Node node) {
        if (current != null && node != current) {
            reports.warn("moving from the node " + current + " to " + node);
            tell(User::leave);
        }
        search = null;
        current = node;
        isUsable = true;
        hasContact = true;
        tell(User::resume);
    }

    void giveUp(Throwable error) {
        search = null;
        failures = 0;
        tell(user -> user.refuse(error));
    }

    /** Whether a request with this error deserves another attempt. */
    boolean mayCure(Throwable error) {
        return Errors.isTemporary(error) || all.size() > 1 && Errors.refusesLogin(error);
    }

    void succeeded() {
        lastError = null;
        hasContact = true;
    }

    /** A user has left the current node after an error that another attempt {@linkplain #mayCure may cure}. */
    void failed(Throwable error, boolean wasConnected) {
        if (wasConnected) {
            checkHolds();
        }
        if (isPausing) {
            return;
        }

        isUsable = false;
        isPausing = true;
        loop.after(FAILOVER_PAUSE_MILLIS, () -> {
            isPausing = false;
            tell(User::resume);
        });

        if (Errors.isTimeout(error)) {
            timeouts.timedOut();
            // All leave, or each would need its own timeout. But a full proxy is silent only on new connections.
            if (wasConnected || !areRenewing()) {
                tell(User::leave);
            }
        }
        attemptFailed(error, ++failures);
    }

    /** Each address has now failed at least {@code rounds} times. */
    void attemptFailed(Throwable error, int rounds) {
        hasContact |= Errors.isFromServer(error);
        hasTimedOut |= Errors.isTimeout(error) || connections.hasFailedSlowly();
        if (rounds > 0) {
            lastError = error;
        }

        if (!hasContact && rounds >= (hasTimedOut ? SLOW_ATTEMPTS_WITHOUT_CONTACT : ATTEMPTS_WITHOUT_CONTACT)) {
            giveUp(error);
        }
    }

    boolean areFailing() {
        return lastError != null;
    }

    /** Whether the first connection is under way, which may take long for reasons in this JVM. */
    boolean areStarting() {
        return !areFailing() && (current == null || !connections.hasConnected());
    }

    LockException unavailable() {
        return new LockException.Unavailable(membership.mismatchOr(areFailing() ? lastError : Errors.timedOut()));
    }

    /** Ends all requests and connections. A later request connects again. */
    CompletableFuture<Void> disconnect() {
        tell(User::leave);
        giveUp(new LockException.Closed());
        return connections.closeAll();
    }

    private void tell(Consumer<User> message) {
        List.copyOf(users).forEach(message);
    }
}
