import org.redisson.Redisson;
import org.redisson.config.Config;

/**
 * Takes and releases locks with Redisson, which asks Sentinels for the master. It fails unless the replicas confirm
 * each lock. Arguments: the password of the master, and the ports of the Sentinels.
 */
class SentinelLocks {
    public static void main(String[] arguments) {
        var config = new Config();
        var servers = config.useSentinelServers().setMasterName("mymaster").setPassword(arguments[0]);
        for (int at = 1; at < arguments.length; at++) {
            servers.addSentinelAddress("redis://127.0.0.1:" + arguments[at]);
        }
        try {
            var client = Redisson.create(config);
            for (int number = 0; number < 4; number++) {
                var lock = client.getLock("confirmed:" + number);
                lock.lock();
                lock.unlock();
            }
            System.out.println("locked");
        } catch (RuntimeException error) {
            System.out.println(error);
        }
        System.exit(0);
    }
}
