<?php
// Takes new locks with Predis, which asks the Sentinel ports for the leader. Prints the time of each lock in ms.
// Arguments: the Sentinel ports. PASSWORD is that of the leader.
require "Predis/autoload.php";

$sentinels = array_map(fn($port) => "tcp://127.0.0.1:$port?timeout=2", array_slice($argv, 1));
$login = getenv("PASSWORD") ? ["password" => getenv("PASSWORD")] : [];
$options = ["replication" => "sentinel", "service" => "mymaster", "parameters" => $login];
while (true) {
    // As in each request of a web application. Predis reads from a replica until its first write.
    $redis = new Predis\Client($sentinels, $options);
    $key = bin2hex(random_bytes(16));
    try {
        if ($redis->get($key) === null && $redis->set($key, "token", "PX", 30000, "NX")) {
            echo (int) (microtime(true) * 1000), "\n";
        }
    } catch (Predis\PredisException $error) {
        fwrite(STDERR, $error->getMessage() . "\n");
    }
    usleep(50000);
}
