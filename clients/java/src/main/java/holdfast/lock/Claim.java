package holdfast.lock;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/** What one owner asks for, and its commands. */
record Claim(Target target, String owner, long ttlMillis) {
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

    /** Whether a reply to its LOCK or MLOCK has a token for each key. */
    boolean isGrantedBy(List<Object> reply) {
        for (Object token : reply) {
            if (!(token instanceof Long)) {
                return false;
            }
        }
        return reply.size() == keys().size();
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
}
