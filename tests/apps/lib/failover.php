<?php
// The writer, consumer and subscriber of failover.py, for any client of PHP. The program defines connect().

function run(callable $subscribe): never {
    [, $role, $name] = $GLOBALS['argv'];
    $sentinels = array_map(fn($port) => ['127.0.0.1', (int)$port], array_slice($GLOBALS['argv'], 3));
    for ($number = 1;; $number++) {
        try {
            $db ??= connect($sentinels, getenv('PASSWORD'));
            if ($role === 'write') {
                if (!$db->lpush("$name:queue", $number)) throw new Exception('LPUSH has failed');
                $db->publish("$name:news", $number);
                echo "wrote $number\n";
                usleep(50000);
            } elseif ($role === 'consume') {
                if ($item = $db->brpoplpush("$name:queue", "$name:taken", 1)) echo "took $item\n";
            } else {
                $subscribe($db, "$name:news", function (string $message) { echo "heard $message\n"; });
            }
        } catch (Exception $error) {
            echo "error {$error->getMessage()}\n";
            $db = null;
            usleep(100000);
        }
    }
}
