// A holder of ../applications.py. The arguments are the port, and `Lettuce` or `Jedis`.

import io.lettuce.core.RedisClient;
import io.lettuce.core.SetArgs;
import java.util.Map;
import java.util.Scanner;
import java.util.function.BooleanSupplier;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.params.SetParams;

public class Holder {
  static Map<String, BooleanSupplier> lettuce(int port) {
    var redis = RedisClient.create("redis://127.0.0.1:" + port).connect().sync();
    return Map.of(
        "hold", () -> redis.set("lock", "me", SetArgs.Builder.nx().ex(600)) != null,
        "check", () -> "me".equals(redis.get("lock")),
        "release", () -> redis.del("lock") == 1);
  }

  static Map<String, BooleanSupplier> jedis(int port) {
    var redis = new Jedis("127.0.0.1", port);
    return Map.of(
        "hold", () -> redis.set("lock", "me", SetParams.setParams().nx().ex(600)) != null,
        "check", () -> "me".equals(redis.get("lock")),
        "release", () -> redis.del("lock") == 1);
  }

  public static void main(String[] args) {
    int port = Integer.parseInt(args[0]);
    var steps = args[1].equals("Lettuce") ? lettuce(port) : jedis(port);
    for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
      System.out.println(steps.get(input.next()).getAsBoolean() ? 1 : 0);
    }
  }
}
