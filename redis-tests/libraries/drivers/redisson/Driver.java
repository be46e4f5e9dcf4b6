import java.util.Scanner;
import java.util.concurrent.ConcurrentHashMap;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.config.Config;

/** The commands `lock` and `release` of ../../README.md, with Redisson's RLock. It has no token. */
class Driver {
    public static void main(String[] arguments) {
        var config = new Config();
        config.useSingleServer().setAddress(arguments[1]);
        var redisson = Redisson.create(config);
        var locks = new ConcurrentHashMap<Long, RLock>();
        System.out.println("- ready");
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            String[] words = input.nextLine().split(" ");
            long id = Long.parseLong(words[1]);
            if (words[0].equals("lock")) {
                locks.put(id, redisson.getLock(words[2]));
                locks.get(id).lockAsync(id).whenComplete((none, error) -> report(id, error, "held 0 redisson"));
            } else {
                locks.remove(id).unlockAsync(id).whenComplete((none, error) -> report(id, error, "released"));
            }
        }
        redisson.shutdown();
    }

    static void report(long id, Throwable error, String success) {
        System.out.println(id + " " + (error == null ? success : "error other " + error));
    }
}
