// Shortens links, with redigo. Reads lines: for a URL it prints a new code, for a code its URL.
//
// The answer to a write can be lost. So the code is chosen before the first try, and SET with NX and GET tells what the
// key held: our own URL means that an earlier try has arrived.
package main

import (
	"bufio"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"log"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gomodule/redigo/redis"
)

const (
	patience = 30 * time.Second
	timeout  = 3 * time.Second // a node answers within two seconds, if only with an error
)

var mayPass = regexp.MustCompile(`^(UNKNOWN|CLUSTERDOWN|TRYAGAIN)`)

// store may be used by many goroutines. Each new connection goes to the next node.
type store struct{ pool *redis.Pool }

func newStore(nodes []string, password string) store {
	var dials atomic.Uint32
	dial := func() (redis.Conn, error) {
		node := nodes[(dials.Add(1)-1)%uint32(len(nodes))]
		if !strings.Contains(node, ":") {
			node = "127.0.0.1:" + node
		}
		return redis.Dial("tcp", node, redis.DialPassword(password), redis.DialConnectTimeout(timeout),
			redis.DialReadTimeout(timeout), redis.DialWriteTimeout(timeout))
	}
	// a connection to a node that is cut off from the others stays usable, so none is kept for long
	return store{&redis.Pool{Dial: dial, MaxIdle: 8, MaxConnLifetime: patience / 3}}
}

// do tries until a node answers. It is only for commands that are harmless to repeat.
func (s store) do(command string, args ...interface{}) (interface{}, error) {
	for until := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		conn := s.pool.Get()
		reply, err := conn.Do(command, args...)
		conn.Close()
		var refusal redis.Error
		if err == nil || errors.As(err, &refusal) && !mayPass.MatchString(string(refusal)) || time.Now().After(until) {
			return reply, err
		}
	}
}

func (s store) shorten(url string) (string, error) {
	for {
		random := make([]byte, 6)
		if _, err := rand.Read(random); err != nil {
			return "", err
		}
		code := base64.RawURLEncoding.EncodeToString(random)
		held, err := redis.String(s.do("SET", "link:"+code, url, "NX", "GET"))
		if err == redis.ErrNil || err == nil && held == url {
			return code, nil
		}
		if err != nil {
			return "", fmt.Errorf("not confirmed: %w", err)
		}
	}
}

func (s store) resolve(code string) (string, error) {
	url, err := redis.String(s.do("GET", "link:"+code))
	if err == redis.ErrNil {
		return "unknown", nil
	}
	return url, err
}

func main() {
	log.SetFlags(0)
	nodes := os.Getenv("DURAMEN_NODE")
	if nodes == "" {
		nodes = "127.0.0.1:7379"
	}
	links := newStore(strings.Split(nodes, ","), os.Getenv("DURAMEN_PASSWORD"))
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		action := links.resolve
		if strings.Contains(lines.Text(), "://") {
			action = links.shorten
		}
		answer, err := action(lines.Text())
		if err != nil {
			log.Fatalf("%s: %v", lines.Text(), err)
		}
		fmt.Println(lines.Text(), answer)
	}
	if err := lines.Err(); err != nil {
		log.Fatal(err)
	}
}
