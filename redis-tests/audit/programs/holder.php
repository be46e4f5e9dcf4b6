<?php
// Holds locks of Laravel or Symfony. See frameworks.py for its arguments and its input.

spl_autoload_register(function ($class) {
    if ($file = stream_resolve_include_path(strtr($class, '\\', '/') . '.php')) {
        require $file;
    }
});

require 'Illuminate/Macroable/Traits/Macroable.php';

[, $framework, $port] = $argv;
$client = new Predis\Client("tcp://127.0.0.1:$port");
$symfony = new Symfony\Component\Lock\LockFactory(new Symfony\Component\Lock\Store\RedisStore($client));
$laravel = new Illuminate\Redis\Connections\PredisConnection($client);

while ([$verb, $key, $leaseS] = fscanf(STDIN, '%s %s %d')) {
    if ($verb === 'take') {
        $lock = str_starts_with($framework, 'symfony')
            ? $symfony->createLock($key, $leaseS)
            : new Illuminate\Cache\RedisLock($laravel, $key, $leaseS);
        echo json_encode($framework === 'symfony_reader' ? $lock->acquireRead() : $lock->acquire()), "\n";
    } else {
        $lock->release();
        echo "released\n";
    }
}
