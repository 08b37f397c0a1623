#!/bin/sh
# The bench against a running node: loads keys, reads them back, and writes JSON and a picture.
set -eu
folder=$(mktemp -d "${TMPDIR:-/var/tmp}/bench-run.XXXXXX")
server=
finish() {
    [ -z "$server" ] || { kill "$server" 2>/dev/null || true; wait "$server" 2>/dev/null || true; }
    rm -rf "$folder"
}
trap finish EXIT

mkfifo "$folder/ready"
"$DURAMEN" serve --data "$folder/data" --listen 127.0.0.1:0 --http off --peer off \
    >"$folder/ready" 2>"$folder/log" &
server=$!
read -r line <"$folder/ready" || { cat "$folder/log"; exit 1; }
node=${line#*resp=}
node=${node%% *}

"$DURAMEN" bench --node "$node" --no-progress --keys 5000 --load --workload mixed --requests 5000 \
    --json "$folder/out.json" --plot "$folder/out.svg" >"$folder/table"
cat "$folder/table"
grep -q 'duramen_version' "$folder/table"
grep -q '"operations":5000,' "$folder/out.json"
grep -q '"misses":0,' "$folder/out.json"
grep -q '</svg>' "$folder/out.svg"

# keys of a directory bucket, which the bench makes, and finds the second time
for workload in own own-incr own; do
    "$DURAMEN" bench --node "$node" --no-progress --keys 100 --workload "$workload" --requests 500 \
        --json "$folder/own.json" >"$folder/table"
    grep -q '"operations":500,' "$folder/own.json"
done
grep -q 'bucket bench' "$folder/table"

# ten keys at once, by a program at the server and by round trips
for workload in jobs trips; do
    "$DURAMEN" bench --node "$node" --no-progress --keys 20 --workload "$workload" --requests 500 \
        --json "$folder/jobs.json" >"$folder/table"
    grep -q '"operations":500,' "$folder/jobs.json"
done

# collections, small and large: whatever is read or taken is there
for load in "--workload hash" "--workload list" "--workload sets" "--workload zset" "--workload queue" \
    "--command hgetall" "--command lpop" "--command zpopmin --rounds 2" "--command lrange --resp3" \
    "--command zrange --keys 1 --elements 1050" "--workload queue --command zremrangebyrank"; do
    # shellcheck disable=SC2086 # several flags
    "$DURAMEN" bench --node "$node" --no-progress --keys 20 --elements 10 --load --requests 200 $load \
        --json "$folder/collections.json" >"$folder/table"
    grep -q '"operations":200,.*"misses":0,' "$folder/collections.json"
done
"$DURAMEN" bench --node "$node" --no-progress --command hget --elements 1M --requests 200 >"$folder/table"
grep -q 'reads found no key' "$folder/table"

# buckets of other modes; one that has another mode already is not taken for it
for run in leader:f quorum:e gossip:f; do
    mode=${run%:*}
    "$DURAMEN" bench --node "$node" --no-progress --keys 100 --load --workload "${run#*:}" --requests 500 --mode "$mode" \
        --json "$folder/mode.json" >"$folder/table"
    grep -q '"operations":500,' "$folder/mode.json"
    grep -q "bucket bench-$mode of mode $mode" "$folder/table"
done
code=0
"$DURAMEN" bench --node "$node" --no-progress --bucket bench-leader --mode quorum 2>"$folder/error" || code=$?
[ "$code" = 1 ]
grep -q 'not of mode quorum' "$folder/error"
code=0
"$DURAMEN" bench --node "$node" --no-progress --workload f --mode quorum 2>"$folder/error" || code=$?
[ "$code" = 2 ]
grep -q 'needs a leader' "$folder/error"

# an address where nobody listens is a failure, not wrong usage, and says so
code=0
"$DURAMEN" bench --node 127.0.0.1:1 --no-progress --seconds 1 2>"$folder/error" || code=$?
[ "$code" = 1 ]
grep -q '127.0.0.1:1 cannot be reached' "$folder/error"
code=0
"$DURAMEN" bench --clients none 2>/dev/null || code=$?
[ "$code" = 2 ]
code=0
"$DURAMEN" bench --node "$node" --scan 2>"$folder/error" || code=$?
[ "$code" = 2 ]
grep -q 'measures an engine' "$folder/error"

# the node has survived, and stops cleanly
kill "$server"
wait "$server"
server=
