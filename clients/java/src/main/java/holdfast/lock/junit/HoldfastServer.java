package holdfast.lock.junit;

import holdfast.lock.LockClient;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/**
 * A JUnit extension that runs a real, empty server on a free port of 127.0.0.1. The program is the one that the
 * environment variable {@code HOLDFAST_BIN} names, or {@code holdfast} on the path.
 *
 * <p>With {@code RegisterExtension} on an instance field, each test gets its own server. With a static field, or with
 * {@code ExtendWith} on the class, the tests of the class share one. Each parameter of the type {@link LockClient}
 * gets a new {@link #client}.
 */
public final class HoldfastServer
        implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback, ParameterResolver {
    private final List<String> options;
    private final List<LockClient> clients = new CopyOnWriteArrayList<>();
    private ServerProcess process;
    /** How many classes and tests have begun and not ended. */
    private int users;

    /** A server that keeps its data in memory, and otherwise has the default options. */
    public HoldfastServer() {
        this.options = List.of();
    }

    /** A server with further words on its command line, such as {@code "--maxmemory", "10mb"}. */
    public HoldfastServer(String... options) {
        this.options = List.of(options);
    }

    /** The address for {@link LockClient#connect}. This starts the server if JUnit has not done so yet. */
    public String url() {
        return "redis://127.0.0.1:" + port();
    }

    /** The port of {@link #url}. */
    public int port() {
        return start().port();
    }

    /** A new client, which is closed before the server stops. */
    public LockClient client() {
        LockClient client = LockClient.connect(url());
        clients.add(client);
        return client;
    }

    /** Stops the server and closes its clients, for code that uses this class without registering it with JUnit. */
    public synchronized void stop() {
        if (process != null) {
            clients.forEach(LockClient::close);
            clients.clear();
            process.close();
            process = null;
        }
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        enter();
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        enter();
    }

    @Override
    public void afterEach(ExtensionContext context) {
        leave();
    }

    @Override
    public void afterAll(ExtensionContext context) {
        leave();
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == LockClient.class;
    }

    @Override
    public LockClient resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return client();
    }

    private synchronized ServerProcess start() {
        if (process == null) {
            process = ServerProcess.start(System.getenv().getOrDefault("HOLDFAST_BIN", "holdfast"), options);
        }
        return process;
    }

    private synchronized void enter() {
        users++;
        start();
    }

    private synchronized void leave() {
        users = Math.max(0, users - 1);
        if (users == 0) {
            stop();
        }
    }
}
