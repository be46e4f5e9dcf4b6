import io.github.bucket4j.BucketConfiguration;
import io.github.bucket4j.distributed.ExpirationAfterWriteStrategy;
import io.github.bucket4j.distributed.serialization.Mapper;
import io.github.bucket4j.redis.jedis.Bucket4jJedis;
import java.time.Duration;
import java.util.Scanner;
import redis.clients.jedis.JedisPool;
import redis.clients.jedis.exceptions.JedisDataException;

/** Limits the rate of each visitor with Bucket4j. For an input of N, N new visitors come. Prints how many got OOM. */
class Buckets {
    public static void main(String[] arguments) {
        var buckets = Bucket4jJedis.casBasedBuilder(new JedisPool("127.0.0.1", Integer.parseInt(arguments[0])))
                .expirationAfterWrite(ExpirationAfterWriteStrategy.fixedTimeToLive(Duration.ofDays(1)))
                .keyMapper(Mapper.STRING).build();
        var limit = BucketConfiguration.builder()
                .addLimit(it -> it.capacity(10).refillGreedy(10, Duration.ofMinutes(1))).build();

        int number = 0;
        for (var input = new Scanner(System.in); input.hasNextInt();) {
            int refused = 0;
            for (int end = number + input.nextInt(); number < end; number++) {
                try {
                    buckets.getProxy("bucket:" + number, () -> limit).tryConsume(1);
                } catch (JedisDataException error) {
                    if (!error.getMessage().contains("OOM")) {
                        throw error;
                    }
                    refused++;
                }
            }
            System.out.println(refused);
        }
    }
}
