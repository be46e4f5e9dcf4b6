package holdfast.spring;

import java.lang.reflect.Method;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;
import org.springframework.util.StringUtils;

/** Finds the calls whose writes would commit after the release, and without {@link CommitGuard}. */
final class UnseenCommits {
    private static final String DS_CONTEXT = "com.baomidou.dynamic.datasource.tx.TransactionContext";
    /** Gives the id of the thread's {@code @DSTransactional}. Null without dynamic-datasource. */
    private static final Method DS_TRANSACTION = !Present.has(DS_CONTEXT) ? null : ClassUtils.getStaticMethod(
            ClassUtils.resolveClassName(DS_CONTEXT, Present.class.getClassLoader()), "getXID");

    private UnseenCommits() {}

    /** A lock that the thread already holds outlasts such a commit, but its fence does not guard it. */
    static void check(LockPolicy policy, boolean takesKeys) {
        if (takesKeys && DS_TRANSACTION != null
                && StringUtils.hasLength((String) ReflectionUtils.invokeMethod(DS_TRANSACTION, null))) {
            policy.site().refuse(Hazard.DS_TRANSACTIONAL);
        }
        FencedDatabase database = policy.database();
        if (policy.joinsTransaction()
                && (database == null ? takesKeys && CommitGuard.isAnyFinished() : hasUnseenTransaction(database))) {
            policy.site().refuse(Hazard.FINISHED_TRANSACTION);
        }
    }

    private static boolean hasUnseenTransaction(FencedDatabase database) {
        Object connection = database.boundConnection();
        return connection != null && (CommitGuard.isFinished(connection)
                || !TransactionLocks.isInTransaction() && database.hasTransaction());
    }
}
