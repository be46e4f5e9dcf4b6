/**
 * Locks of holdfast in Spring Boot. Applications use {@link holdfast.spring.DistributedLock} or
 * {@link holdfast.spring.LockTemplate}.
 *
 * <p>Both describe a call as a {@code LockPolicy} and keys, and run it as a {@code Section}. A section shares its
 * {@code Grant}s with nested sections, and with the {@code TransactionLocks} of a transaction around it.
 * {@code CommitGuard} lets both refuse a commit, and a {@code Fence} lets the database decide that. Waits, renewals and
 * failover belong to the library {@code holdfast.lock}.
 *
 * <p>The annotation is advice on Spring's proxy, and the bean keeps its class. {@code BeanCheck} refuses a bean that
 * could bypass the proxy. For that, {@code SelfCalls} searches its {@code BeanCode}, with a {@code CallScanner} for
 * each method.
 */
package holdfast.spring;
