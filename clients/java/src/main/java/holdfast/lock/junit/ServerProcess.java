package holdfast.lock.junit;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/** A running server with a temporary directory. It stops with the JVM at the latest. */
final class ServerProcess implements AutoCloseable {
    private static final long START_SECONDS = 60;
    private static final long POLL_MILLIS = 10;
    /** Another process can take a free port before the server binds it. */
    private static final int PORT_ATTEMPTS = 5;

    private final int port = freePort();
    private final Path directory = Files.createTempDirectory("holdfast");
    private final Path log = directory.resolve("output");
    private final Thread atExit = new Thread(this::stop);
    private final Process process;

    private ServerProcess(String program, List<String> options) throws IOException {
        List<String> command = new ArrayList<>(List.of(
                program, "--bind", "127.0.0.1", "--port", Integer.toString(port), "--dir", directory.toString()));
        // A test needs no journal, unless its options ask for one.
        command.addAll(List.of("--save", ""));
        command.addAll(options);
        // The log says when the server is ready.
        command.addAll(List.of("--logfile", "", "--loglevel", "notice"));

        ProcessBuilder server = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(log.toFile());
        // These variables describe the application's real servers.
        server.environment().keySet().removeIf(name -> name.matches("(HOLDFAST|REDIS|VALKEY)_.*"));
        try {
            process = server.start();
        } catch (IOException missing) {
            deleteDirectory();
            throw new IllegalStateException(
                    "cannot run " + program + "; put holdfast on the path, or set HOLDFAST_BIN", missing);
        }
        Runtime.getRuntime().addShutdownHook(atExit);
    }

    /** Returns when the server accepts connections. Otherwise the exception has its output. */
    static ServerProcess start(String program, List<String> options) {
        try {
            for (int attempt = 1; ; attempt++) {
                ServerProcess server = new ServerProcess(program, options);
                if (server.becomesReady()) {
                    return server;
                }
                String output = server.output();
                server.close();
                if (attempt == PORT_ATTEMPTS || !output.contains("in use")) {
                    throw new IllegalStateException(program + " did not start: " + output);
                }
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    int port() {
        return port;
    }

    @Override
    public void close() {
        try {
            Runtime.getRuntime().removeShutdownHook(atExit);
        } catch (IllegalStateException exiting) {
            // Spring closes its cached contexts in a shutdown hook, and ours is already running then.
            return;
        }
        stop();
    }

    private boolean becomesReady() throws IOException {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(START_SECONDS);
        try {
            while (!process.waitFor(POLL_MILLIS, TimeUnit.MILLISECONDS) && System.nanoTime() - deadline < 0) {
                if (output().contains("Ready to accept connections")) {
                    return true;
                }
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
        return false;
    }

    private String output() throws IOException {
        return new String(Files.readAllBytes(log), StandardCharsets.UTF_8);
    }

    private void stop() {
        // The program may be a script that starts the server.
        process.descendants().forEach(ProcessHandle::destroyForcibly);
        process.destroyForcibly().onExit().join();
        deleteDirectory();
    }

    private void deleteDirectory() {
        try (Stream<Path> files = Files.walk(directory)) {
            files.sorted(Comparator.reverseOrder()).forEach(file -> file.toFile().delete());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private static int freePort() throws IOException {
        try (ServerSocket socket = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            return socket.getLocalPort();
        }
    }
}
