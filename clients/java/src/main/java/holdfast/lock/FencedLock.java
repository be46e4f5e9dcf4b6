package holdfast.lock;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;

/**
 * A lock as a reentrant {@link Lock}. The client counts the entries of each thread, for all of its {@code FencedLock}s
 * with the same key and mode together. After a loss, each entry, {@link #token} and {@link #unlock} throw
 * {@link LockException.Lost}, until the thread has left the lock as often as it had entered it.
 */
public final class FencedLock implements Lock {
    private final LockClient client;
    private final Claim.Target target;
    private final LockOptions options;
    private final Map<Holder, Entries> entered;

    record Holder(Thread thread, Claim.Target target) {}

    record Entries(Hold hold, int count) {}

    FencedLock(LockClient client, String key, LockOptions options, Map<Holder, Entries> entered) {
        this.client = client;
        this.target = new Claim.Target(List.of(key), options.mode);
        this.options = options;
        this.entered = entered;
    }

    @Override
    public void lock() {
        if (!reenter()) {
            enter(client.acquireUninterruptibly(target.keys(), options));
        }
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        lockInterruptibly(options);
    }

    @Override
    public boolean tryLock() {
        try {
            if (!reenter()) {
                enter(client.acquireUninterruptibly(target.keys(), options.waitAtMost(Duration.ZERO)));
            }
            return true;
        } catch (LockException.Busy busy) {
            return false;
        }
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        try {
            lockInterruptibly(options.waitAtMost(Duration.ofMillis(unit.toMillis(time))));
            return true;
        } catch (LockException.Busy busy) {
            return false;
        }
    }

    /** Leaves the lock. The last exit of a thread is {@link Hold#close}. */
    @Override
    public void unlock() {
        Entries entries = entries();
        if (entries.count == 1) {
            entered.remove(holder());
            entries.hold.close();
        } else {
            entered.put(holder(), new Entries(entries.hold, entries.count - 1));
            entries.hold.check();
        }
    }

    /** Not supported. */
    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("a lock of holdfast has no conditions");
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
        Entries entries = entered.get(holder());
        return entries == null ? 0 : entries.count;
    }

    private void lockInterruptibly(LockOptions chosen) throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        if (!reenter()) {
            enter(client.acquire(target.keys(), chosen));
        }
    }

    private void enter(Hold hold) {
        entered.put(holder(), new Entries(hold, 1));
    }

    private boolean reenter() {
        Entries entries = entered.get(holder());
        if (entries != null) {
            entries.hold.check();
            entered.put(holder(), new Entries(entries.hold, entries.count + 1));
        }
        return entries != null;
    }

    private Entries entries() {
        Entries entries = entered.get(holder());
        if (entries == null) {
            throw new IllegalMonitorStateException("this thread does not hold the lock " + target.keys());
        }
        return entries;
    }

    private Holder holder() {
        return new Holder(Thread.currentThread(), target);
    }
}
