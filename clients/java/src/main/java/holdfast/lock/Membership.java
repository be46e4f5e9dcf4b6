package holdfast.lock;

import holdfast.lock.Probes.Answer;
import io.lettuce.core.RedisException;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.stream.Stream;

/** Remembers which cluster has the locks. Only ids count, because another server can take over an address. */
final class Membership {
    private static final String ADVICE = "If the cluster was replaced on purpose, restart this client";

    private final Reports reports;
    private final Set<Node> warned = new HashSet<>();
    /** Null before the first answer. */
    private Answer known;
    private Throwable mismatch;

    Membership(Reports reports) {
        this.reports = reports;
    }

    /** An error if the answer comes from another cluster; otherwise null. The first ids decide which is right. */
    Throwable check(Answer answer) {
        mismatch = null;
        if (known != null && known.contradicts(answer)) {
            String conflict = known.node() == answer.node()
                    ? answer.node() + " now belongs to another cluster, which grants its own locks"
                    : known.describeContradiction(answer);
            if (warned.add(answer.node())) {
                reports.warn(conflict);
            }
            mismatch = new RedisException(conflict + ". " + ADVICE);
        } else {
            known = answer;
        }
        return mismatch;
    }

    /** The error of the latest check, or {@code failure} if it had none. */
    Throwable mismatchOr(Throwable failure) {
        return mismatch == null ? failure : mismatch;
    }

    /**
     * Changes to the cluster at a majority of the addresses, if there is one, and returns its answers. Call it only if
     * no address reports the known cluster.
     */
    List<Answer> adopt(Collection<Answer> strangers, List<Node> listed) {
        for (Answer candidate : strangers) {
            List<Answer> group = strangers.stream().filter(answer -> !candidate.contradicts(answer)).toList();
            if (2 * countDistinct(group.stream().map(Answer::node)) > countDistinct(listed.stream())) {
                known = candidate;
                mismatch = null;
                warned.clear();
                reports.warn("using the new cluster at " + candidate.node() + ", which most addresses now report");
                return group;
            }
        }
        return List.of();
    }

    private static long countDistinct(Stream<Node> nodes) {
        return nodes.map(Node::toString).distinct().count();
    }
}
