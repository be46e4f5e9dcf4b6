<?php
// A holder of ../applications.py, with Predis. The argument is the port.
require "Predis/autoload.php";

$redis = new Predis\Client("tcp://127.0.0.1:$argv[1]");
while ($line = fgets(STDIN)) {
    $result = match (trim($line)) {
        "hold" => $redis->set("lock", "me", "EX", 600, "NX"),
        "check" => $redis->get("lock"),
        "release" => $redis->del("lock"),
    };
    echo $result ? "1\n" : "0\n";
}
