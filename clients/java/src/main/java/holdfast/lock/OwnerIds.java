package holdfast.lock;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.CodingErrorAction;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.SecureRandom;
import java.util.HexFormat;

/** Makes the name of a request on the server: {@code HOST:PID:RANDOM NAME}. */
final class OwnerIds {
    /** The server does not read a longer owner as nested. */
    private static final int MAX_NESTED_BYTES = 1024;
    private static final int MAX_NAME_BYTES = 64;
    private static final SecureRandom RANDOM = new SecureRandom();
    /** Stays open, because opening it would be a large part of the cost of a request. Null if there is none. */
    private static final InputStream DEVICE = openDevice();
    private static final String PROCESS = hostName() + ":" + ProcessHandle.current().pid() + ":";

    private OwnerIds() {}

    /** {@code name} may be empty. */
    static String create(String name) {
        return PROCESS + uniquePart(name);
    }

    /** An owner whose wait the server counts as a delay of {@code enclosing}. */
    static String inside(String enclosing, String name) {
        String nested = enclosing + "~~" + uniquePart(name);
        return nested.getBytes(StandardCharsets.UTF_8).length <= MAX_NESTED_BYTES ? nested : create(name);
    }

    /** Asks the system each time. {@link SecureRandom} keeps bytes, which all copies of a snapshot would share. */
    static String randomWord() {
        byte[] bytes = new byte[12];
        if (!readDevice(bytes)) {
            RANDOM.nextBytes(bytes);
        }
        return HexFormat.of().formatHex(bytes);
    }

    private static InputStream openDevice() {
        try {
            return new FileInputStream("/dev/urandom");
        } catch (IOException | SecurityException unavailable) {
            return null;
        }
    }

    private static boolean readDevice(byte[] bytes) {
        try {
            return DEVICE != null && DEVICE.read(bytes) == bytes.length;
        } catch (IOException unavailable) {
            return false;
        }
    }

    private static String uniquePart(String name) {
        if (name.isEmpty()) {
            return randomWord();
        }
        if (name.getBytes(StandardCharsets.UTF_8).length <= MAX_NAME_BYTES) {
            return randomWord() + " " + name;
        }
        // The encoder stops before a character that does not fit.
        ByteBuffer bytes = ByteBuffer.allocate(MAX_NAME_BYTES);
        StandardCharsets.UTF_8.newEncoder().onMalformedInput(CodingErrorAction.REPLACE)
                .encode(CharBuffer.wrap(name), bytes, true);
        return randomWord() + " " + new String(bytes.array(), 0, bytes.position(), StandardCharsets.UTF_8);
    }

    /** Only for people who read the owner. The file saves a lookup in DNS, which can take seconds. */
    private static String hostName() {
        try {
            Path file = Path.of("/proc/sys/kernel/hostname");
            return Files.exists(file) ? Files.readAllLines(file).getFirst() : InetAddress.getLocalHost().getHostName();
        } catch (IOException unknown) {
            return "host";
        }
    }
}
