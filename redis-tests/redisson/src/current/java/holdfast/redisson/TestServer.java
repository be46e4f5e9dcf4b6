package holdfast.redisson;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.TimeUnit;

/** Another server that a test can start and kill. test_redisson.py has chosen its port. */
final class TestServer {
    private final String port;
    private final Path dir;
    private Process process;

    private TestServer(String port, Path dir) {
        this.port = port;
        this.dir = dir;
    }

    /** A server for each port that the script has chosen. None is started. */
    static TestServer[] given() throws IOException {
        String[] ports = System.getProperty("server.ports").split(",");
        TestServer[] servers = new TestServer[ports.length];
        for (int i = 0; i < ports.length; i++) {
            Path dir = Path.of(System.getProperty("server.dir"), "own-" + ports[i]);
            servers[i] = new TestServer(ports[i], Files.createDirectories(dir));
        }
        return servers;
    }

    String address() {
        return "redis://127.0.0.1:" + port;
    }

    void start() throws Exception {
        File log = dir.resolve("log").toFile();
        process = new ProcessBuilder(System.getProperty("server.binary"), "--port", port, "--dir", dir.toString(),
                "--save", "").redirectErrorStream(true).redirectOutput(log).start();
        Time.until("the server on port " + port + " answers", 10_000, () -> {
            if (!process.isAlive()) {
                throw new AssertionError("the server ended: " + Files.readString(log.toPath()));
            }
            try {
                return "PONG".equals(RawServer.askAt(address(), "PING"));
            } catch (IOException notYet) {
                return false;
            }
        });
    }

    void kill() throws Exception {
        if (process != null) {
            process.destroyForcibly();
            process.waitFor(10, TimeUnit.SECONDS);
        }
    }
}
