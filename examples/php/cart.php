<?php
// Shopping carts that expire after 30 days, with phpredis. Reads lines "USER ITEM COUNT" and prints the cart; 0 removes the item.
//
// The answer to a write can be lost. So a write says what the count is, not by how much it changes, and is harmless to repeat.

declare(strict_types=1);

const PATIENCE_SECONDS = 30;
const TIMEOUT_SECONDS = 3; // a node answers within two seconds, if only with an error
const CART_SECONDS = 30 * 86400;

final class Store
{
    private ?Redis $redis = null;
    private int $connections = 0;

    /** @param string[] $nodes */
    public function __construct(private array $nodes, private string $password)
    {
    }

    /** Tries one node after the other, until one answers. Only for work that is harmless to repeat. */
    public function patiently(callable $work): mixed
    {
        for ($until = time() + PATIENCE_SECONDS; ; usleep(100_000)) {
            try {
                $this->redis ??= $this->connect();
                $this->redis->clearLastError();
                $result = $work($this->redis);
                // phpredis throws for some errors, and only notes others
                $error = $this->redis->getLastError();
                return $error === null ? $result : throw new RedisException($error);
            } catch (RedisException $error) {
                $this->redis = null;
                // an error of a node begins with a word in capitals; all others are about the connection
                $final = preg_match('/^(?!UNKNOWN|CLUSTERDOWN|TRYAGAIN)[A-Z]{3,} /', $error->getMessage());
                if ($final || time() > $until) {
                    throw $error;
                }
            }
        }
    }

    private function connect(): Redis
    {
        $node = $this->nodes[$this->connections++ % count($this->nodes)];
        $address = parse_url('tcp://' . (str_contains($node, ':') ? $node : "127.0.0.1:$node"));
        $redis = new Redis();
        $redis->connect(trim($address['host'], '[]'), $address['port'], TIMEOUT_SECONDS, null, 0, TIMEOUT_SECONDS);
        if ($this->password !== '') {
            $redis->auth($this->password);
        }
        return $redis;
    }
}

/** @return array<string, string> the cart afterwards */
function putInCart(Store $store, string $user, string $item, int $count): array
{
    return $store->patiently(function (Redis $redis) use ($user, $item, $count) {
        $key = "cart:$user";
        $transaction = $redis->multi();
        $count > 0 ? $transaction->hSet($key, $item, $count) : $transaction->hDel($key, $item);
        return $transaction->expire($key, CART_SECONDS)->hGetAll($key)->exec()[2]
            ?? throw new RedisException($redis->getLastError() ?? 'the transaction was not answered');
    });
}

$store = new Store(explode(',', getenv('DURAMEN_NODE') ?: '127.0.0.1:7379'), (string) getenv('DURAMEN_PASSWORD'));
while (($line = fgets(STDIN)) !== false) {
    if (!preg_match('/^(\S+) (\S+) (\d{1,9})$/', $line, $words)) {
        fwrite(STDERR, "write USER ITEM COUNT, not $line");
        exit(1);
    }
    try {
        $cart = putInCart($store, $words[1], $words[2], (int) $words[3]);
    } catch (RedisException $error) {
        fwrite(STDERR, "the cart of $words[1] is not confirmed; it is safe to send the line again: {$error->getMessage()}\n");
        exit(1);
    }
    ksort($cart);
    echo $words[1], ' ', json_encode((object) $cart, JSON_NUMERIC_CHECK), "\n";
}
