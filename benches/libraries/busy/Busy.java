import holdfast.lock.LockClient;
import holdfast.lock.LockOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.api.sync.RedisCommands;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.output.IntegerOutput;
import io.lettuce.core.protocol.CommandArgs;
import io.lettuce.core.protocol.ProtocolKeyword;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.function.Function;
import java.util.stream.IntStream;

/** Measures one busy key with the Java library, and with LOCK .. BLOCK through Lettuce. busy.py gives the orders. */
final class Busy {
    private static final int WRITERS = 20;
    private static final int READERS = 50;
    private static final Executor THREADS = Executors.newCachedThreadPool();

    private interface Client {
        /** Returns what releases the lock. */
        Runnable lock(boolean isShared);
    }

    private enum Command implements ProtocolKeyword {
        LOCK, UNLOCK;

        @Override
        public byte[] getBytes() {
            return name().getBytes(StandardCharsets.US_ASCII);
        }

        void send(RedisCommands<String, String> redis, String words) {
            redis.dispatch(this, new IntegerOutput<>(StringCodec.UTF8),
                    new CommandArgs<>(StringCodec.UTF8).addValues(words.split(" ")));
        }
    }

    private Busy() {}

    public static void main(String[] arguments) throws InterruptedException {
        RedisClient lettuce = RedisClient.create(arguments[0]);
        Map<String, List<Client>> sides = Map.of(
                "library", IntStream.rangeClosed(0, READERS).mapToObj(unused -> library(lettuce)).toList(),
                "block", IntStream.rangeClosed(0, READERS).mapToObj(owner -> block(lettuce, owner)).toList());
        Scanner orders = new Scanner(System.in, StandardCharsets.UTF_8);
        while (orders.hasNext()) {
            boolean hasReaders = "readers".equals(orders.next());
            List<Client> clients = sides.get(orders.next());
            System.out.println(hasReaders ? readersWaitMs(clients) : handOversPerSecond(clients));
        }
    }

    /** Both sides use the same threads of Lettuce, and have their own connections. */
    private static Client library(RedisClient lettuce) {
        LockClient locks = LockClient.using(lettuce);
        return isShared -> {
            try {
                return locks.acquire("busy", isShared ? LockOptions.shared() : LockOptions.exclusive())::close;
            } catch (InterruptedException interrupt) {
                throw new IllegalStateException(interrupt);
            }
        };
    }

    private static Client block(RedisClient lettuce, int owner) {
        RedisCommands<String, String> redis = lettuce.connect().sync();
        return isShared -> {
            Command.LOCK.send(redis, "busy " + owner + " PX 30000 BLOCK 0" + (isShared ? " SHARED" : ""));
            return () -> Command.UNLOCK.send(redis, "busy " + owner);
        };
    }

    private static double handOversPerSecond(List<Client> clients) {
        long start = System.nanoTime();
        List<CompletableFuture<Integer>> counts = startEach(clients.subList(0, WRITERS), client -> {
            int count = 0;
            for (; System.nanoTime() - start < 1e9; count++) {
                client.lock(false).run();
            }
            return count;
        });
        return counts.stream().mapToInt(CompletableFuture::join).sum() * 1e9 / (System.nanoTime() - start);
    }

    private static double readersWaitMs(List<Client> clients) throws InterruptedException {
        Runnable releaseWriter = clients.get(READERS).lock(false);
        List<CompletableFuture<Runnable>> readers = startEach(clients.subList(0, READERS), client -> client.lock(true));
        Thread.sleep(500);
        long start = System.nanoTime();
        releaseWriter.run();
        List<Runnable> releases = readers.stream().map(CompletableFuture::join).toList();
        long waited = System.nanoTime() - start;
        releases.forEach(Runnable::run);
        return waited / 1e6;
    }

    private static <T> List<CompletableFuture<T>> startEach(List<Client> clients, Function<Client, T> work) {
        return clients.stream().map(each -> CompletableFuture.supplyAsync(() -> work.apply(each), THREADS)).toList();
    }
}
