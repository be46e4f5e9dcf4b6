package holdfast.spring;

import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import org.springframework.util.ClassUtils;
import org.springframework.util.StringUtils;

/** Finds the calls whose writes would commit after the release, and without {@link CommitGuard}. */
final class UnseenCommits {
    private static final String DS_CONTEXT = "com.baomidou.dynamic.datasource.tx.TransactionContext";
    /** Gives the id of the thread's {@code @DSTransactional}. Null without dynamic-datasource. */
    private static final MethodHandle DS_TRANSACTION = findDsTransaction();

    private UnseenCommits() {}

    /** A lock that the thread already holds outlasts such a commit, but its fence does not guard it. */
    static void check(LockPolicy policy, boolean guardsNewKeys) {
        if (guardsNewKeys && isInDsTransaction()) {
            policy.site().refuse(Hazard.DS_TRANSACTIONAL);
        }
        FencedDatabase database = policy.database();
        if (policy.joinsTransaction()
                && (database == null ? guardsNewKeys && CommitGuard.isAnyFinished() : hasUnseenTransaction(database))) {
            policy.site().refuse(Hazard.FINISHED_TRANSACTION);
        }
    }

    private static MethodHandle findDsTransaction() {
        try {
            Class<?> context = ClassUtils.forName(DS_CONTEXT, Present.class.getClassLoader());
            return MethodHandles.publicLookup().findStatic(context, "getXID", MethodType.methodType(String.class));
        } catch (ReflectiveOperationException | NoClassDefFoundError absent) {
            return null;
        }
    }

    private static boolean isInDsTransaction() {
        try {
            return DS_TRANSACTION != null && StringUtils.hasLength((String) DS_TRANSACTION.invokeExact());
        } catch (Throwable failed) {
            throw new IllegalStateException("cannot ask dynamic-datasource for its transaction", failed);
        }
    }

    private static boolean hasUnseenTransaction(FencedDatabase database) {
        Object connection = database.boundConnection();
        return connection != null && (CommitGuard.isFinished(connection)
                || !TransactionLocks.isInTransaction() && database.hasTransaction());
    }
}
