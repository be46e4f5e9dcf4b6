<?php
// Writes to Laravel's cache, with and without a TTL. See applications.py for its arguments and its input.

spl_autoload_register(function ($class) {
    $path = strtr($class, '\\', '/') . '.php';
    // Some classes of the namespace Support are in the package Collections.
    $other = str_replace('/Support/', '/Collections/', $path);
    if ($file = stream_resolve_include_path($path) ?: stream_resolve_include_path($other)) {
        require $file;
    }
});

require 'Illuminate/Macroable/Traits/Macroable.php';
require 'Illuminate/Collections/helpers.php';
require 'Illuminate/Support/helpers.php';

$servers = ['default' => ['host' => '127.0.0.1', 'port' => $argv[1]]];
$redis = new Illuminate\Redis\RedisManager(null, 'predis', $servers);
$cache = new Illuminate\Cache\Repository(new Illuminate\Cache\RedisStore($redis));
$number = 0;

while ([$rounds] = fscanf(STDIN, '%d')) {
    $refused = 0;
    for ($end = $number + $rounds; $number < $end; $number++) {
        foreach (array_slice($argv, 2) as $size) {
            [$key, $value] = ["laravel:$size:$number", str_repeat('x', $size)];
            $refused += !($number % 2 ? $cache->put($key, $value, 3600) : $cache->forever($key, $value));
        }
    }
    echo $refused, "\n";
}
