package holdfast.spring;

import holdfast.lock.Hold;
import holdfast.lock.LockClient;
import holdfast.lock.LockException;
import holdfast.lock.LockOptions;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.Assert;

/** One locked call. Its steps are {@link #enter}, {@link #prepare}, the work, {@link #leave}, and a release. */
final class Section {
    private static final ThreadLocal<Section> INNERMOST = new ThreadLocal<>();

    /** Null for the outermost section of a thread. */
    final Section enclosing = INNERMOST.get();

    private final LockPolicy policy;
    /** In the order of the call's keys. */
    private final Map<String, Grant> grants;
    /** Null if the call needs none, or enclosing sections have fenced all of its keys. */
    private Fence fence;
    /** Whether the fence belongs to the transaction around this section. */
    private boolean hasJoined;
    /** Whether the JPA sessions of the thread can have entities from before one of the grants. */
    private boolean needsRefresh;

    private Section(LockPolicy policy, Map<String, Grant> grants) {
        this.policy = policy;
        this.grants = grants;
    }

    /** Null outside of a section. */
    static Section innermost() {
        return INNERMOST.get();
    }

    /** Takes the keys that the thread lacks. Returns null if the call is skipped. */
    static Section enter(LockClient client, List<String> keys, LockPolicy policy) {
        Map<String, Grant> grants = new LinkedHashMap<>();
        List<String> missing = new ArrayList<>();
        List<Grant> unchecked = new ArrayList<>();
        for (String key : keys) {
            Grant held = Grant.find(client, key, policy.holders());
            grants.put(key, held);
            if (held == null) {
                missing.add(key);
            } else if (held.uncheckedIn != null && policy.joinsTransaction()
                    && held.uncheckedIn == TransactionLocks.current()) {
                unchecked.add(held);
            }
        }
        boolean guardsNewKeys = policy.guardsData() && (!missing.isEmpty() || !unchecked.isEmpty());
        UnseenCommits.check(policy, guardsNewKeys);
        if (guardsNewKeys) {
            StaleReads.check(policy);
            unchecked.forEach(grant -> grant.uncheckedIn = null);
        }
        if (!missing.isEmpty()) {
            Hold hold = acquire(client, missing, policy);
            if (hold == null) {
                return null;
            }
            Grant grant = new Grant(client, missing, hold, policy);
            grant.uncheckedIn = policy.joinsTransaction() ? null : TransactionLocks.join();
            missing.forEach(key -> grants.put(key, grant));
        }
        grants.values().forEach(Grant::enter);
        Section section = new Section(policy, grants);
        section.needsRefresh = guardsNewKeys;
        INNERMOST.set(section);
        return section;
    }

    /** Shares the grants with the transaction around this section, and stores the tokens. */
    void prepare() {
        TransactionLocks transaction = TransactionLocks.join();
        if (transaction != null) {
            grants.values().forEach(transaction::keep);
        }
        check();
        if (policy.database() != null) {
            hasJoined = transaction != null && policy.joinsTransaction() && policy.database().hasTransaction();
            storeTokens(hasJoined ? transaction : null);
            check();
        }
    }

    /** Runs the application's own code, inside its transaction. */
    <T, E extends Throwable> T runBody(LockRunner.Work<T, E> body) throws E {
        check();
        List<Runnable> entityChecks =
                needsRefresh && Present.HIBERNATE ? LoadedEntities.refresh(policy.site()) : List.of();
        needsRefresh = false;

        T result = body.run();
        entityChecks.forEach(Runnable::run);
        Results.check(result, policy);
        return result;
    }

    /** Refuses the commit of a transaction that began inside this section, unless the lock still protects it. */
    void beforeCommit(PlatformTransactionManager manager, boolean isReadOnly) {
        check();
        if (fence == null || isReadOnly || FencedDatabase.dataSourceOf(manager) == null) {
            return;
        }
        Assert.state(fence.database().isManagedBy(manager),
                () -> policy.name() + " is fenced in one database, and cannot guard a transaction in another one");
        Assert.state(!hasJoined, this::secondTransaction);
        fence.verify();
    }

    void leave() {
        INNERMOST.set(enclosing);
        grants.values().forEach(Grant::leave);
        if (fence != null && !hasJoined) {
            fence.deleteSeparately();
        }
    }

    /** A caller must not get a loss in place of the work's own error, or after its work was committed. */
    void release(boolean throwsLoss) {
        LockException.Lost first = null;
        for (Grant grant : grants.values()) {
            LockException.Lost lost = grant.release();
            first = first == null ? lost : first;
        }
        if (first != null && throwsLoss) {
            throw first;
        }
    }

    CompletableFuture<Void> releaseAsync() {
        return CompletableFuture.allOf(
                grants.values().stream().map(Grant::releaseAsync).toArray(CompletableFuture<?>[]::new));
    }

    void check() {
        grants.values().forEach(grant -> grant.hold.check());
    }

    String firstKey() {
        return grants.keySet().iterator().next();
    }

    Grant grant(String key) {
        Assert.isTrue(grants.containsKey(key), () -> policy.name() + " holds " + grants.keySet() + ", not " + key);
        return grants.get(key);
    }

    /** Without {@code joined}, it uses a transaction of its own. */
    private void storeTokens(TransactionLocks joined) {
        SortedMap<String, Grant> rows = new TreeMap<>(grants);
        // To store a token again would hide that a later holder has come and gone.
        for (Section outer = enclosing; outer != null; outer = outer.enclosing) {
            if (outer.fence != null && outer.fence.database().equals(policy.database())) {
                rows.keySet().removeAll(outer.fence.rows().keySet());
            }
        }
        if (rows.isEmpty()) {
            return;
        }
        for (Grant grant : rows.values()) {
            Assert.state(grant.fencedIn == null || grant.fencedIn == joined, this::secondTransaction);
        }
        fence = new Fence(policy.database(), rows);
        if (joined == null) {
            policy.database().separately(() -> fence.store(policy.site()));
        } else {
            Assert.state(!TransactionSynchronizationManager.isCurrentTransactionReadOnly(),
                    () -> policy.name() + " is fenced, and cannot store its token in a read-only transaction");
            joined.store(fence, policy.site());
        }
    }

    private String secondTransaction() {
        return policy.name() + ": a fence that began inside a transaction cannot guard a second transaction;"
                + " take the lock before the first one begins";
    }

    /** The locks of a thread share one owner, so that the server can end a deadlock among them. */
    private static Hold acquire(LockClient client, List<String> keys, LockPolicy policy) {
        Hold companion = policy.isAsync() ? null : Grant.companion(client);
        LockOptions options = companion == null ? policy.options() : policy.options().sameOwnerAs(companion);
        try {
            Hold hold = policy.onBusy() == OnBusy.SKIP
                    ? client.tryAcquire(keys, options).orElse(null)
                    : client.acquire(keys, options);
            // A real client never returns null from getLock, which sends nothing.
            if (hold == null && client.getLock(keys, options) == null) {
                throw new IllegalStateException(policy.name() + " got no lock, because the LockClient is a mock;"
                        + " give the test a server: @WithHoldfastServer");
            }
            return hold;
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            throw new CancellationException(policy.name() + " was interrupted while it waited for " + keys);
        }
    }
}
