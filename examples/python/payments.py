#!/usr/bin/env python3
"""Books payments, each exactly once, with redis-py. Reads lines "ID FROM TO AMOUNT"; only the account "bank" may go below zero.

The answer to a write can be lost. So each payment leaves a receipt under its id, in the same script that moves the money:
sent again, it finds the receipt and changes nothing.
"""

import os
import sys
import time

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

PATIENCE_SECONDS = 30
PAY = """
local receipt = redis.call('GET', KEYS[2])
if receipt then return receipt end
local from, to, amount = ARGV[1], ARGV[2], tonumber(ARGV[3])
if from ~= 'bank' and tonumber(redis.call('HGET', KEYS[1], from) or 0) < amount then
    receipt = 'refused: ' .. from .. ' has too little'
else
    redis.call('HINCRBY', KEYS[1], from, '-' .. ARGV[3])
    receipt = 'done: ' .. to .. ' has ' .. redis.call('HINCRBY', KEYS[1], to, ARGV[3])
end
redis.call('SET', KEYS[2], receipt, 'EX', 7 * 86400)
return receipt
"""


def connect() -> redis.Redis:
    """Every node is also a Sentinel, so the library finds the new master when the old one has died."""
    nodes = [address.rpartition(":") for address in os.environ.get("DURAMEN_NODE", "127.0.0.1:7379").split(",")]
    # a node answers within two seconds, if only with an error; one that takes longer hangs
    options = {"password": os.environ.get("DURAMEN_PASSWORD"), "socket_timeout": 3,
               "retry": Retry(NoBackoff(), 0)}  # pay() retries; redis-py 6 would also retry a wrong password or a dead node
    sentinel = Sentinel([(host.strip("[]") or "127.0.0.1", int(port)) for host, _, port in nodes], sentinel_kwargs=options, **options)
    return sentinel.master_for("mymaster", decode_responses=True)


def may_pass(error: redis.RedisError) -> bool:
    """Whether another try can succeed."""
    if "AuthenticationError" in repr(error):  # also when the Sentinel client only quotes it
        return False
    passing = (redis.ConnectionError, redis.TimeoutError, redis.exceptions.ClusterDownError, redis.exceptions.TryAgainError)
    return isinstance(error, passing) or str(error).startswith(("UNKNOWN", "CLUSTERDOWN", "TRYAGAIN"))


def pay(db: redis.Redis, payment: str, source: str, target: str, amount: int) -> str:
    # the hash tag {bank} keeps the keys of one script in one range
    keys = ["{bank}:balances", "{bank}:receipt:" + payment]
    until = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            return str(db.eval(PAY, len(keys), *keys, source, target, amount))
        except redis.RedisError as error:
            if not may_pass(error) or time.monotonic() > until:
                sys.exit(f"payment {payment} is not confirmed; send it again with the same id: {error}")
            db.connection_pool.disconnect()  # this node may be cut off from the others
            time.sleep(0.1)


def main() -> None:
    db = connect()
    for line in sys.stdin:
        words = line.split()
        if len(words) != 4 or not words[3].isdecimal() or int(words[3]) == 0:
            sys.exit(f"write ID FROM TO AMOUNT, not {line.strip()!r}")
        print(words[0], pay(db, words[0], words[1], words[2], int(words[3])), flush=True)


if __name__ == "__main__":
    main()
