package holdfast.lock;

import java.io.IOException;
import java.net.InetAddress;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.SecureRandom;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HexFormat;
import java.util.List;

/** What one owner asks for, and its commands. */
record Claim(Target target, String owner, long ttlMillis) {
    /** The server does not read a longer owner as nested. */
    private static final int MAX_NESTED_OWNER_BYTES = 1024;
    private static final SecureRandom RANDOM = new SecureRandom();
    private static final String PROCESS = hostName() + ":" + ProcessHandle.current().pid() + ":";

    /** Keys, and the mode in which they are wanted. */
    record Target(List<String> keys, List<String> mode) {
        Target {
            keys = List.copyOf(keys);
            if (keys.isEmpty()) {
                throw new IllegalArgumentException("a lock needs a key");
            }
        }

        boolean excludes(Target other) {
            return (mode.isEmpty() || other.mode.isEmpty()) && !Collections.disjoint(keys, other.keys);
        }
    }

    static String newOwner() {
        return PROCESS + randomWord();
    }

    static String randomWord() {
        byte[] bytes = new byte[12];
        RANDOM.nextBytes(bytes);
        return HexFormat.of().formatHex(bytes);
    }

    /** An owner whose wait the server counts as a delay of this one. */
    String nestedOwner() {
        String nested = owner + "~~" + randomWord();
        return nested.getBytes(StandardCharsets.UTF_8).length <= MAX_NESTED_OWNER_BYTES ? nested : newOwner();
    }

    List<String> keys() {
        return target.keys;
    }

    List<Object> lock(Object... how) {
        return lockFor(ttlMillis, how);
    }

    List<Object> renew(long millis) {
        return lockFor(millis, "XX");
    }

    List<Object> unlock() {
        return command("UNLOCK", "MUNLOCK");
    }

    long millisUntilRenewal(Moment sent) {
        return ttlMillis / 3 - sent.elapsedMillis();
    }

    private List<Object> lockFor(long millis, Object... how) {
        List<Object> words = command("LOCK", "MLOCK");
        Collections.addAll(words, "PX", millis);
        Collections.addAll(words, how);
        words.addAll(target.mode);
        return words;
    }

    private List<Object> command(String forOneKey, String forSeveral) {
        List<Object> words = new ArrayList<>();
        if (keys().size() == 1) {
            words.add(forOneKey);
        } else {
            Collections.addAll(words, forSeveral, keys().size());
        }
        words.addAll(keys());
        words.add(owner);
        return words;
    }

    /** Only for people who read the owner. The file saves a lookup in DNS, which can take seconds. */
    private static String hostName() {
        try {
            Path file = Path.of("/proc/sys/kernel/hostname");
            return Files.exists(file) ? Files.readAllLines(file).get(0) : InetAddress.getLocalHost().getHostName();
        } catch (IOException unknown) {
            return "host";
        }
    }
}
