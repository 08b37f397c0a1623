// A warehouse with redigo: a pool, a struct in a hash, a script that reserves, orders that are moved, a subscription.
package main

import (
	"fmt"
	"os"
	"time"

	"github.com/gomodule/redigo/redis"
)

type item struct {
	Name  string `redis:"name"`
	Stock int    `redis:"stock"`
}

func must[T any](value T, err error) T {
	if err != nil {
		fmt.Println("failed:", err)
		os.Exit(1)
	}
	return value
}

func equal[T comparable](got, wanted T, what string) {
	if got != wanted {
		must(0, fmt.Errorf("%s: got %v, wanted %v", what, got, wanted))
	}
}

var reserve = redis.NewScript(2, `
	if tonumber(redis.call('HGET', KEYS[1], 'stock')) < 1 then return 0 end
	redis.call('HINCRBY', KEYS[1], 'stock', -1)
	return redis.call('LPUSH', KEYS[2], ARGV[1])`)

func main() {
	url := "redis://127.0.0.1:" + os.Args[1] + "/" + append(os.Args[2:], "0")[0]
	pool := redis.Pool{Dial: func() (redis.Conn, error) { return redis.DialURL(url, redis.DialReadTimeout(time.Minute)) }}
	p := fmt.Sprintf("app-redigo:%x:", time.Now().UnixNano())
	desk, ear := pool.Get(), redis.PubSubConn{Conn: pool.Get()}

	must(desk.Do("HSET", redis.Args{p + "lamp"}.AddFlat(item{"lamp", 1})...))
	packed := make(chan string)
	go func() { packed <- must(redis.String(pool.Get().Do("BRPOPLPUSH", p+"orders", p+"packing", 0))) }()
	equal(must(redis.Int(reserve.Do(desk, p+"lamp", p+"orders", "ann"))), 1, "the first order")
	equal(must(redis.Int(reserve.Do(desk, p+"lamp", p+"orders", "bob"))), 0, "an order too many")
	equal(<-packed, "ann", "the order that is packed")
	var lamp item
	must(0, redis.ScanStruct(must(redis.Values(desk.Do("HGETALL", p+"lamp"))), &lamp))
	equal(lamp, item{"lamp", 0}, "the item")

	must(0, ear.Subscribe(p+"news"))
	ear.Receive()
	must(desk.Do("PUBLISH", p+"news", "sold out"))
	message, _ := ear.Receive().(redis.Message)
	equal(string(message.Data), "sold out", "the news")
	equal(must(redis.Int(desk.Do("DEL", p+"lamp", p+"packing"))), 2, "keys deleted")
	fmt.Println("ok redigo: an item reserved by a script, packed, and sold out")
}
