import java.util.Arrays;
import java.util.Scanner;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.cache.RedisCacheWriter;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

/** Writes to Spring's RedisCache, whose entries have no TTL. See applications.py for its arguments and its input. */
class Cache {
    public static void main(String[] arguments) {
        var connections = new LettuceConnectionFactory("127.0.0.1", Integer.parseInt(arguments[0]));
        connections.start();
        // By default, `put` returns before the reply, which would hide an error.
        var writer = RedisCacheWriter.create(connections, settings -> settings.immediateWrites());
        var cache = RedisCacheManager.builder(writer).build().getCache("pages");
        int[] sizes = Arrays.stream(arguments).skip(1).mapToInt(Integer::parseInt).toArray();

        int number = 0;
        for (var input = new Scanner(System.in); input.hasNextInt();) {
            for (int end = number + input.nextInt(); number < end; number++) {
                for (int size : sizes) {
                    cache.put("spring:" + size + ":" + number, "x".repeat(size));
                }
            }
            System.out.println(0);
        }
    }
}
