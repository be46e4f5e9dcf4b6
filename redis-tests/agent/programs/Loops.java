// Redisson with its defaults: 8 locks and 4 semaphores in tight loops. Two threads share the first lock.
// The argument is the port. It answers each line: `start`, `progress` (the longest cycle in ms), `stop` (the errors).

import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.Scanner;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RSemaphore;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

public class Loops {
  interface Cycle {
    void run() throws InterruptedException;
  }

  static final Queue<String> errors = new ConcurrentLinkedQueue<>();
  static final AtomicLong longestMs = new AtomicLong();
  static final List<Thread> threads = new ArrayList<>();
  static final List<AtomicLong> counts = new ArrayList<>();
  static volatile boolean stops;

  static void loop(int threadCount, Cycle cycle) {
    AtomicLong count = new AtomicLong();
    counts.add(count);
    for (int n = 0; n < threadCount; n++) {
      threads.add(new Thread(() -> {
        while (!stops) {
          long start = System.nanoTime();
          try {
            cycle.run();
          } catch (Exception error) {
            errors.add(error.toString().replace('\n', ' '));
            return;
          }
          if (threadCount == 1) {
            longestMs.accumulateAndGet((System.nanoTime() - start) / 1_000_000, Math::max);
          }
          count.incrementAndGet();
        }
      }));
    }
  }

  static String start(RedissonClient redisson) {
    stops = false;
    for (int n = 0; n < 8; n++) {
      RLock lock = redisson.getLock("lock" + n);
      AtomicInteger holders = new AtomicInteger();
      loop(n == 0 ? 2 : 1, () -> {
        lock.lock();
        if (holders.incrementAndGet() != 1) {
          errors.add("two holders");
        }
        Thread.sleep(1);
        holders.decrementAndGet();
        lock.unlock();
      });
    }
    for (int n = 0; n < 4; n++) {
      RSemaphore semaphore = redisson.getSemaphore("semaphore" + n);
      semaphore.trySetPermits(3);
      loop(1, () -> {
        semaphore.acquire();
        semaphore.release();
      });
    }
    threads.forEach(Thread::start);
    return "ok";
  }

  static long progress() throws InterruptedException {
    for (AtomicLong count : counts) {
      for (long goal = count.get() + 3; count.get() < goal && errors.isEmpty(); ) {
        Thread.sleep(5);
      }
    }
    return longestMs.getAndSet(0);
  }

  static Queue<String> stop() throws InterruptedException {
    stops = true;
    for (Thread thread : threads) {
      thread.join(errors.isEmpty() ? 0 : 1);
    }
    threads.clear();
    counts.clear();
    return errors;
  }

  public static void main(String[] args) throws InterruptedException {
    Config config = new Config();
    config.useSingleServer().setAddress("redis://127.0.0.1:" + args[0]);
    RedissonClient redisson = Redisson.create(config);
    for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
      Object answer = switch (input.next()) {
        case "start" -> start(redisson);
        case "progress" -> progress();
        default -> stop();
      };
      System.out.println(answer);
    }
  }
}
