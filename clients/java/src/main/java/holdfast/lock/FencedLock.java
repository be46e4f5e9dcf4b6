package holdfast.lock;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;

/**
 * A lock as a reentrant {@link Lock}, with the usual methods of Redisson's {@code RLock}. The client counts the entries
 * of each thread, for all of its {@code FencedLock}s with the same keys and mode together. A further entry keeps the
 * lease of the first.
 *
 * <p>After a loss, each entry, {@link #token} and {@link #unlock} throw {@link LockException.Lost}, until the thread
 * has left the lock as often as it had entered it. Code for Redisson does not unlock a lost lock. So once
 * {@link #isHeldByCurrentThread} or {@link #isLocked} has seen the loss, or a fixed lease was lost, the thread need not
 * leave, and its next entry takes the lock anew.
 */
public final class FencedLock implements Lock {
    private final Session session;
    private final Calls calls;
    private final Map<Slot, Entries> entered;
    private final Claim.Target target;
    private final LockOptions options;

    record Slot(Thread thread, Claim.Target target) {}

    /** The entries of one thread in one mode. A reader inside its write lock shares the hold. */
    static final class Entries {
        final Hold hold;
        /** The entries of all modes that use the hold. */
        final AtomicInteger total;
        int count;

        Entries(Hold hold, AtomicInteger total) {
            this.hold = hold;
            this.total = total;
        }
    }

    FencedLock(Session session, Calls calls, Map<Slot, Entries> entered, Claim.Target target, LockOptions options) {
        this.session = session;
        this.calls = calls;
        this.entered = entered;
        this.target = target;
        this.options = options;
    }

    @Override
    public void lock() {
        lock(options);
    }

    /**
     * Takes the lock with a fixed lease, which is not renewed and counts as lost in its last tenth. With -1, or another
     * lease that is not positive, this is {@link #lock()}.
     */
    public void lock(long lease, TimeUnit unit) {
        lock(withLease(lease, unit));
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        lockInterruptibly(options);
    }

    /** Like {@link #lock(long, TimeUnit)}, but an interrupt ends the wait. */
    public void lockInterruptibly(long lease, TimeUnit unit) throws InterruptedException {
        lockInterruptibly(withLease(lease, unit));
    }

    @Override
    public boolean tryLock() {
        try {
            lock(options.waitAtMost(Duration.ZERO));
            return true;
        } catch (LockException.Busy busy) {
            return false;
        }
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        return tryLock(time, -1, unit);
    }

    /** Waits for at most {@code wait}, with a lease as in {@link #lock(long, TimeUnit)}. False if the lock is busy. */
    public boolean tryLock(long wait, long lease, TimeUnit unit) throws InterruptedException {
        try {
            lockInterruptibly(withLease(lease, unit).waitAtMost(Duration.ofMillis(unit.toMillis(wait))));
            return true;
        } catch (LockException.Busy busy) {
            return false;
        }
    }

    /**
     * Leaves the lock. The last exit of a thread is {@link Hold#close}.
     *
     * @throws IllegalMonitorStateException if the thread has no entry, as after the end of a fixed lease
     */
    @Override
    public void unlock() {
        Entries entries = entries();
        if (--entries.count == 0) {
            entered.remove(slot(target));
        }
        if (entries.total.decrementAndGet() == 0) {
            entries.hold.close();
        } else {
            entries.hold.check();
        }
    }

    /** Not supported. */
    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("a lock of holdfast has no conditions");
    }

    /** Whether the current thread has entered the lock, and has not lost it. This sends no request. */
    public boolean isHeldByCurrentThread() {
        Entries entries = find(target);
        boolean isHeld = entries != null && entries.hold.isHeld();
        if (!isHeld) {
            entered.remove(slot(target));
        }
        return isHeld;
    }

    /**
     * Whether any owner holds one of the keys, in any mode. Unless the current thread does, this asks the server as
     * {@link LockClient#holders} does.
     */
    public boolean isLocked() {
        return isHeldByCurrentThread() || target.keys().stream().anyMatch(key -> !session.holders(key).isEmpty());
    }

    /** The fencing token of the current thread, which is the same for all of its entries. */
    public long token() {
        hold().check();
        return hold().token();
    }

    /** The hold of the current thread, for example for {@link Hold#lost}. End it with {@link #unlock}. */
    public Hold hold() {
        return entries().hold;
    }

    /** How often the current thread must call {@link #unlock}, also if the lock was lost. */
    public int getHoldCount() {
        Entries entries = find(target);
        return entries == null ? 0 : entries.count;
    }

    private LockOptions withLease(long lease, TimeUnit unit) {
        Duration fixed = Duration.ofMillis(unit.toMillis(lease));
        return lease <= 0 ? options : options.ttl(fixed).holdAtMost(fixed);
    }

    private void lock(LockOptions chosen) {
        if (!reenter()) {
            enter(open(calls.acquireUninterruptibly(target, chosen), new AtomicInteger()));
        }
    }

    private void lockInterruptibly(LockOptions chosen) throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        if (!reenter()) {
            enter(open(calls.acquire(target, chosen, Request.Style.SCOPED, null), new AtomicInteger()));
        }
    }

    private boolean reenter() {
        Entries own = find(target);
        Entries found = own != null || target.mode().isEmpty() ? own : find(new Claim.Target(target.keys(), List.of()));
        if (found != null) {
            found.hold.check();
            enter(own != null ? own : open(found.hold, found.total));
        }
        return found != null;
    }

    private Entries open(Hold hold, AtomicInteger total) {
        Slot slot = slot(target);
        Entries entries = new Entries(hold, total);
        entered.put(slot, entries);
        if (isFixed(hold)) {
            // A program may let such locks expire, and never use their keys again.
            hold.lost().thenRun(() -> entered.remove(slot, entries));
        }
        return entries;
    }

    private static void enter(Entries entries) {
        entries.count++;
        entries.total.incrementAndGet();
    }

    private Entries entries() {
        Entries entries = find(target);
        if (entries == null) {
            throw new IllegalMonitorStateException("this thread does not hold the lock " + target.keys());
        }
        return entries;
    }

    /** Null if the current thread has none. */
    private Entries find(Claim.Target wanted) {
        Entries entries = entered.get(slot(wanted));
        return entries != null && isFixed(entries.hold) && entries.hold.lossReason().isPresent() ? null : entries;
    }

    private static boolean isFixed(Hold hold) {
        return !hold.lease.request.options().renews();
    }

    private static Slot slot(Claim.Target wanted) {
        return new Slot(Thread.currentThread(), wanted);
    }
}
