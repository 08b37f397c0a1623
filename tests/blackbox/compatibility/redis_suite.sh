#!/bin/bash
# Runs units of Redis's own Tcl suite against a node: usage redis_suite.sh [--cluster] [--valkey] [--slice K N | unit ...]
#
# With --valkey it runs the suite of Valkey 9.1, from Debian sid, and skips the tests of valkey_suite_skips.txt.
#
# With --cluster against the last of three nodes, which forwards every command. The run fails if it becomes the leader.
#
# The suite is not part of this repository. It is taken from Debian 12's source package of redis,
# fetched once into $BUILD/redis-suite. Without a network (or apt, or tclsh) the test is skipped.
# Tests of commands that are not ours are skipped by name, each with its reason, in
# redis_suite_skips.txt. The units run from a copy, in which the blocks
# of redis_suite_untagged.txt have lost the tag external:skip. The run fails if a test fails,
# and also if fewer tests passed than the unit is known to have: a suite that silently
# runs nothing must not look green.
set -u
here=$(cd "$(dirname "$0")" && pwd)
source=${SOURCE:-$(cd "$here/../../.." && pwd)}
build=${BUILD:-$source/build/release}
program=${DURAMEN:-$build/duramen}
suite=redis release=bookworm

# unit, and how many of its tests have to pass
units="unit/type/string:74 unit/type/incr:23 unit/expire:58 unit/scan:17 unit/keyspace:40 unit/protocol:19 unit/multi:28
    unit/type/hash:70 unit/type/list:219 unit/type/list-2:2 unit/type/list-3:11 unit/type/set:95 unit/type/zset:304
    unit/sort:51 unit/bitops:43 unit/bitfield:16 unit/hyperloglog:19 unit/geo:58 unit/dump:8
    unit/scripting:159 unit/functions:83 unit/type/stream:61 unit/type/stream-cgroups:43
    unit/pubsub:29 unit/pubsubshard:9 unit/latency-monitor:13 unit/tracking:50
    unit/acl-v2:30 unit/acl:83 unit/auth:9"
# These name the encodings of Redis 7.0, in which no list or set of strings was a listpack yet, or those that depend on
# how a string came about.
older_encodings="unit/type/string unit/type/list unit/type/set unit/sort unit/scan unit/keyspace"
# These run in database 0, and without their tests of MOVE and SWAPDB.
one_database="unit/type/string unit/type/incr unit/expire unit/scan unit/keyspace unit/protocol unit/multi unit/auth"
# These begin with redis_suite_users.tcl.
with_users="unit/acl unit/acl-v2 unit/auth"

skip() {
    echo "skipped: $*"
    exit 77
}

nodes=1
if [ "${1:-}" = --cluster ]; then
    nodes=3
    export DURAMEN_FOLLOW_CLIENTS=no
    shift
fi
if [ "${1:-}" = --valkey ]; then
    suite=valkey release=sid older_encodings='' one_database=''
    # The suite's other units need a server of their own, or test only internals.
    units="unit/type/string:101 unit/type/incr:27 unit/type/hash:82 unit/type/list:251 unit/type/list-2:2
        unit/type/list-3:11 unit/type/set:113 unit/type/zset:317 unit/type/stream:73 unit/type/stream-cgroups:57
        unit/expire:61 unit/hashexpire:195 unit/scan:21 unit/keyspace:58 unit/protocol:27 unit/multi:34 unit/sort:54
        unit/bitops:49 unit/bitfield:18 unit/hyperloglog:22 unit/geo:73 unit/dump:9 unit/scripting:367 unit/functions:84
        unit/pubsub:34 unit/pubsubshard:9 unit/latency-monitor:13 unit/tracking:56 unit/slowlog:13 unit/pause:18
        unit/introspection:82 unit/introspection-2:46 unit/info-command:4 unit/other:21 unit/quit:3 unit/violations:1
        unit/acl-v2:75"
    shift
fi
if [ "${1:-}" = --slice ]; then
    units=$(xargs -n 1 <<<"$units" | sed -n "$2~$3p")
    shift 3
fi
cache=$build/$suite-suite

command -v tclsh >/dev/null || skip "tclsh is not installed"
[ -x "$program" ] || { echo "no program at $program: build it first"; exit 1; }
why=$("$source/tests/lib/debian-source" $suite "$cache" $release) || skip "$why"
[ $suite = redis ] || grep -q 'VALKEY_VERSION "9\.1\.' "$cache/tree/src/version.h" ||
    skip "Debian sid no longer has Valkey 9.1; unpack its source as $cache/tree"

# The suite waits for one write after the other. With an fsync on each of three nodes that takes over ten minutes.
place=${TMPDIR:-/tmp}
free_kib=$(df -k --output=avail /dev/shm 2>/dev/null | tail -n 1)
if [ -w /dev/shm ] && [ "${free_kib:-0}" -ge $((6 << 20)) ]; then
    place=/dev/shm
fi
data=$(mktemp -d -p "$place") || exit 1
logs=$(mktemp -d) || exit 1
started=()
finish() {
    [ ${#started[@]} -eq 0 ] || { kill "${started[@]}" 2>/dev/null && wait "${started[@]}" 2>/dev/null; }
    rm -rf "$data" "$logs"
}
trap finish EXIT
trap 'exit 1' INT TERM

address() { # of what, in the line that says ready
    sed -n "s/.*$1=\([^ ]*:[0-9]*\).*/\1/p" <<<"$line"
}

mkfifo "$logs/ready"
peer=off http=off join=()
[ "$nodes" -eq 1 ] || peer=127.0.0.1:0 http=127.0.0.1:0
for ((i = 1; i <= nodes; i++)); do
    "$program" serve --data "$data/$i" --name "n$i" --listen 127.0.0.1:0 --http "$http" --enable-debug-command --peer "$peer" "${join[@]}" \
        >"$logs/ready" 2>"$logs/node$i" &
    started+=($!)
    if ! read -r -t 30 line <"$logs/ready"; then
        echo "node $i did not start:"
        cat "$logs/node$i"
        exit 1
    fi
    [ "$i" -gt 1 ] || [ "$nodes" -eq 1 ] || join=(--join "$(address peer)")
done
port=$(address resp)
port=${port##*:}
[ -n "$port" ] || { echo "no RESP address in: $line"; exit 1; }

is_follower() { # as one of three voters of range 1, which has the numbered buckets
    [ "$nodes" -eq 1 ] || "$program" status --node "127.0.0.1:$port" --json |
        python3 -c 'import json, sys; first = json.load(sys.stdin)["ranges"][0]
sys.exit(first["leader"] in ("n3", None) or [each["role"] for each in first["replicas"]] != ["voter"] * 3)'
}
make_follower() { # a lead stays for ten minutes where it was last sent
    [ "$nodes" -gt 1 ] || return 0
    for _ in {1..60}; do
        "$program" leader transfer n1 --node "127.0.0.1:$port" >/dev/null && is_follower && return
        sleep 1
    done
    echo "the first node does not take the lead"
    exit 1
}

sed -n 's/^\([^#].*[^ ]\) *| .*$/\1/p' "$here/${suite}_suite_skips.txt" >"$logs/skips"

mkdir "$logs/tree" && cp -r "$cache/tree/runtest" "$cache/tree/tests" "$logs/tree" || exit 1
if [ $suite = valkey ]; then
    # The suite wants to find its server, but starts none. Some blocks begin by tuning internals, such as hz.
    mkdir "$logs/tree/src" && ln -s /bin/false "$logs/tree/src/valkey-server" &&
        sed -i 's/r config set .param .val/catch {&}/' "$logs/tree/tests/support/server.tcl" || exit 1
else
    sed -i -f "$here/redis_suite_races.sed" "$logs/tree/tests/unit/"{pubsub,pubsubshard,type/list,type/stream-cgroups}.tcl || exit 1
fi
while read -r unit _ lines; do
    file=$logs/tree/tests/$unit.tcl
    sed "${lines}s/external:skip//" "$file" >"$logs/untagged" || exit 1
    ! cmp -s "$file" "$logs/untagged" || { echo "$unit has no tag external:skip at $lines"; exit 1; }
    mv "$logs/untagged" "$file"
done < <(grep '^[^#]' "$here/redis_suite_untagged.txt")

for unit in $with_users; do
    # there is no MIGRATE, which one test asks ACL DRYRUN about among other commands
    sed '/DRYRUN command-test MIGRATE/d' "$logs/tree/tests/$unit.tcl" | cat "$here/redis_suite_users.tcl" - >"$logs/unit" &&
        mv "$logs/unit" "$logs/tree/tests/$unit.tcl" || exit 1
done

free_port() { # the suite listens on the 32nd port below its --baseport; those that the system hands out are higher
    local port
    while port=$((12000 + RANDOM % 8000)) && grep -qs ":$(printf %04X $((port - 32))) " /proc/net/tcp{,6}; do :; done
    echo "$port"
}

# Not ours by nature: access to the server's internals (debug), replication, memory limits.
tags="-needs:debug -needs:repl -needs:config-maxmemory -masterauth"
failed=0
for entry in $units; do
    unit=${entry%:*} least=${entry#*:}
    [ $# -eq 0 ] || [[ " $* " == *" $unit "* ]] || continue
    make_follower
    log=$logs/${unit//\//_}
    options=()
    [[ " $older_encodings " != *" $unit "* ]] || options+=(--ignore-encoding)
    [[ " $one_database " != *" $unit "* ]] || options+=(--singledb)
    # its only use of DEBUG is SLEEP
    [ "$unit" = unit/latency-monitor ] && unit_tags=${tags/-needs:debug /} || unit_tags=$tags
    (cd "$logs/tree" && timeout -k 5 900 ./runtest --host 127.0.0.1 --port "$port" "${options[@]}" --ignore-digest \
        --baseport "$(free_port)" --clients 1 --no-latency --durable --tags "$unit_tags" \
        --skipfile "$logs/skips" --single "$unit") >"$log" 2>&1
    result=$?
    is_follower || { echo "$unit: the node under test leads its keys"; failed=1; }
    sed -i 's/\x1b\[[0-9;]*m//g' "$log"
    passed=$(grep -c '^\[ok\]' "$log")
    wrong=$(grep -cE '^\[(err|exception)\]' "$log")
    echo "$unit: $passed passed, $wrong failed, $(grep -cE '^\[(skip|ignore)\]' "$log") skipped"
    if [ "$result" -ne 0 ] || [ "$wrong" -gt 0 ] || [ "$passed" -lt "$least" ]; then
        [ "$passed" -ge "$least" ] || echo "$unit: only $passed of at least $least tests passed"
        grep -vE '^\[(ok|skip|ignore)\]' "$log" | tail -60
        failed=1
    fi
done
for ((i = 1; i <= nodes; i++)); do
    kill -0 "${started[i - 1]}" 2>/dev/null && continue
    echo "node $i died:"
    tail -n 100 "$logs/node$i"
    failed=1
done
exit $failed
