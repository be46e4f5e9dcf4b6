package holdfast.spring;

/** A situation in which a lock alone does not prevent a lost update, with its cause and its remedy. */
enum Hazard {
    OLD_SNAPSHOT("its caller's transaction has already used a table, so under REPEATABLE READ it can read data from"
            + " before the lock. Take all keys on the outermost @Transactional method, or use"
            + " isolation = READ_COMMITTED there, or propagation = REQUIRES_NEW here"),
    UNKNOWN_SNAPSHOT("the database did not tell whether its caller's transaction has a snapshot (%s). Take all keys on"
            + " the outermost @Transactional method, or declare isolation = READ_COMMITTED there"),
    STALE_CHANGE("an entity %s was changed before the lock, but another transaction has also changed its attribute"
            + " %s since it was loaded. Take the lock before you change the entity"),
    DELETED_ROW("a change to an entity %s from before the lock cannot be saved, because another transaction has deleted"
            + " or hidden its row, or that of its parent. Load the entity under the lock"),
    UNREADABLE_ENTITY("an entity %s from before the lock cannot be loaded by its id, so it keeps its old values. Load"
            + " it under the lock, or detach it first"),
    UNFLUSHED_CHANGES("the JPA session has changes from before the lock, and no transaction that can write them, so"
            + " its collections cannot be refreshed. Take the lock before you change an entity, or save it first"),
    REPLACED_VALUE("a value of an entity %s was changed through a reference from before the lock, but another"
            + " transaction had replaced that value, so the change cannot be saved. Call the getter under the lock"),
    EARLY_RELEASE("%s was released before the commit, so its next holder can read old data. Use @DistributedLock or"
            + " LockTemplate, which release after the commit"),
    FINISHED_TRANSACTION("it would join a transaction whose commit the lock cannot wait for, as in a"
            + " @TransactionalEventListener or in afterCommit(). Use propagation = REQUIRES_NEW"),
    DS_TRANSACTIONAL("it runs inside @DSTransactional, which commits after the release. Take the lock outside of that"
            + " transaction, or use @Transactional instead"),
    CALL_ON_THIS("%s. That bypasses Spring's proxy, so the method would run without its lock. Either use LockTemplate"
            + " inside the locked method instead of the annotation, or add the field `@Lazy @Autowired %s self` and"
            + " use it instead of `this`"),
    DEFAULT_METHOD("%s. The bean does not use this default method of a library, but it takes no lock if other code"
            + " calls it. In that case, override it, or use LockTemplate inside the locked method"),
    UNREADABLE_CLASS("its class cannot be searched for calls on `this`, which take no lock (%s). Use LockTemplate"
            + " instead of the annotation. In a native image, let the @Bean method declare the bean's own class"),
    LIFECYCLE_CALLBACK("Spring calls a lifecycle method such as @PostConstruct without its proxy, so it would take no"
            + " lock. Use LockTemplate inside it instead of the annotation, or move the work to an ApplicationRunner"),
    BEAN_WITHOUT_PROXY("Spring has created this bean without a proxy, so its methods would take no lock. This happens"
            + " to an aspect, and to a bean that a post-processor needs. Declare the @Bean method of that"
            + " post-processor static, inject this bean with @Lazy, or use LockTemplate instead of the annotation"),
    READY_MADE_BEAN("this object was registered without a proxy, so its methods take no lock. Unless it is a mock, let"
            + " Spring create it"),
    OVERLOOKED_ANNOTATION("its interface has the annotation, but its code is inherited from a class without that"
            + " interface, so it takes no lock. Override the method"),
    COLLECTION_IN_KEY("a collection is concatenated into one key, which does not exclude the keys of its elements. Use"
            + " a projection, as in \"#ids.!['articles:' + #this]\", or toString() if you mean one key"),
    UNFINISHED_RESULT("it returns a %s, whose work goes on after the call. Return a plain value"),
    COLLATION("holdfast_fence.lock_key has the collation %s, so keys that differ only in case would make each other"
            + " fail. Run: ALTER TABLE holdfast_fence MODIFY lock_key VARBINARY(255)");

    private final String text;

    Hazard(String text) {
        this.text = text;
    }

    String describe(Object... details) {
        return text.formatted(details);
    }
}
