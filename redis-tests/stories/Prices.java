import java.util.ArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.redisson.Redisson;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;

/**
 * Four threads read two prices under a read lock of Redisson, until the input ends. Argument: the port. Prints the
 * number of reads, the number of those with prices that do not match, and the most readers at the same time.
 */
class Prices {
    public static void main(String[] arguments) throws Exception {
        var config = new Config();
        config.useSingleServer().setAddress("redis://127.0.0.1:" + arguments[0]);
        var redisson = Redisson.create(config);
        var lock = redisson.getReadWriteLock("lock:prices").readLock();
        var prices = redisson.<String, String>getMap("prices", StringCodec.INSTANCE);
        AtomicInteger reads = new AtomicInteger(), wrong = new AtomicInteger();
        AtomicInteger readers = new AtomicInteger(), mostReaders = new AtomicInteger();
        var isOver = new AtomicBoolean();
        var threads = new ArrayList<Thread>();
        for (int count = 0; count < 4; count++) {
            threads.add(new Thread(() -> {
                while (!isOver.get()) {
                    lock.lock();
                    mostReaders.accumulateAndGet(readers.incrementAndGet(), Math::max);
                    int net = Integer.parseInt(prices.get("net"));
                    pause(2);
                    wrong.addAndGet(Integer.parseInt(prices.get("gross")) == 2 * net ? 0 : 1);
                    readers.decrementAndGet();
                    lock.unlock();
                    if (reads.incrementAndGet() == 1) {
                        System.out.println("ready");
                    }
                    // Redisson's readers ignore the queue. Without a pause, the writer would never get the lock.
                    pause(40);
                }
            }));
        }
        threads.forEach(Thread::start);
        System.in.read();
        isOver.set(true);
        for (Thread thread : threads) {
            thread.join();
        }
        System.out.println(reads + " " + wrong + " " + mostReaders);
        redisson.shutdown();
    }

    static void pause(long ms) {
        try {
            Thread.sleep(ms);
        } catch (InterruptedException interrupted) {
            throw new IllegalStateException(interrupted);
        }
    }
}
