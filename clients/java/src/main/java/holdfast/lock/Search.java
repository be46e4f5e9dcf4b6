package holdfast.lock;

import io.lettuce.core.RedisException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** Probes all addresses at once, each at its own pace, until it can choose a node or knows that none will serve. */
final class Search {
    /** How long a refused login waits for a node that accepts it. */
    private static final long REFUSAL_MILLIS = 1000;
    private static final long STRANGER_PAUSE_MILLIS = 1000;

    private final Loop loop;
    private final Nodes nodes;
    private final Probes probes;
    private final List<Node> all;
    /** Null in the first search. */
    private final Node current;
    /** Of usable nodes. */
    private final List<Probes.Answer> answers = new ArrayList<>();
    /** The nodes whose latest probe has found another cluster. */
    private final Map<Node, Probes.Answer> strangers = new HashMap<>();
    /** For each node that has answered or failed, how often it has failed. */
    private final Map<Node, Integer> failures = new HashMap<>();
    private Throwable refusal;

    Search(Loop loop, Nodes nodes, Probes probes, List<Node> all, Node current) {
        this.loop = loop;
        this.nodes = nodes;
        this.probes = probes;
        this.all = all;
        this.current = current;
    }

    void start() {
        all.forEach(node -> probe(node, 0));
    }

    private void probe(Node node, int timeouts) {
        if (!nodes.continues(this)) {
            return;
        }
        probes.ask(node, nodes.timeouts.afterTimeouts(timeouts), (answer, error) -> {
            // Also a late answer shows whether its node belongs to the cluster.
            boolean isUsable = error == null && (nodes.current() == null || nodes.membership.check(answer) == null);
            if (!nodes.continues(this)) {
                return;
            }
            failures.merge(node, isUsable ? 0 : 1, Integer::sum);
            if (isUsable) {
                answered(answer);
            } else {
                loop.after(error == null ? STRANGER_PAUSE_MILLIS : Nodes.FAILOVER_PAUSE_MILLIS,
                        () -> probe(node, timeouts + (Errors.isTimeout(error) ? 1 : 0)));
                strangers.compute(node, (_, earlier) -> answer);
                failed(error);
            }
            if (failures.size() == all.size()) {
                if (answers.isEmpty()) {
                    answers.addAll(nodes.membership.adopt(strangers.values(), all));
                }
                decide();
            }
        });
    }

    private void answered(Probes.Answer answer) {
        Optional<Probes.Answer> other = answers.stream().filter(answer::contradicts).findFirst();
        answers.add(answer);
        if (answer.ids().isEmpty()) {
            nodes.giveUp(new LockException.NotHoldfast(new RedisException(answer.node() + " is not holdfast")));
        } else if (current == null && other.isPresent()) {
            nodes.giveUp(new LockException(other.get().describeContradiction(answer), null));
        } else if (current != null && answer.leads()) {
            decide();
        } else if (answers.size() == 1) {
            loop.after(nodes.timeouts.patienceMillis(), this::decide);
        }
    }

    /** {@code error} is null for a node of another cluster. */
    private void failed(Throwable error) {
        if (error == null || refusal != null || !answers.isEmpty()) {
            return;
        }
        if (Errors.isTemporary(error)) {
            nodes.attemptFailed(error, failures.size() < all.size() ? 0 : Collections.min(failures.values()));
        } else {
            refusal = error;
            loop.after(REFUSAL_MILLIS, this::decide);
        }
    }

    private void decide() {
        if (!nodes.continues(this)) {
            return;
        }
        if (!answers.isEmpty()) {
            Probes.Answer best = Collections.max(answers, Comparator.comparing(Probes.Answer::leads)
                    .thenComparing(answer -> answer.node() == current)
                    .thenComparing(answer -> -all.indexOf(answer.node())));
            answers.forEach(nodes.membership::check);

            // A full node fails each probe, but serves its open connections. Only a leader is worth giving those up.
            nodes.choose(nodes.areRenewing() && !best.leads() ? current : best.node());
        } else if (refusal != null) {
            nodes.giveUp(refusal);
        }
    }
}
