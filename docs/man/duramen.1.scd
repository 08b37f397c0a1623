duramen(1)

# NAME

duramen - durable, replicated key-value store that speaks the Redis protocol and HTTP

# SYNOPSIS

*duramen* _COMMAND_ [_FLAG_...]

*duramen serve* --data _DIR_ [_FLAG_...]

# DESCRIPTION

Duramen is a key-value store for clients of Redis and of HTTP. It runs as one node, or as a cluster that replicates all data with
Raft, by default to three nodes. It acknowledges a write when that is on disk on a majority of its replicas. Any node accepts any
command. If a node fails, the others elect new leaders and later rebuild its replicas.

The same program is the server, the client and the operator's tool. A command's flags may also stand before its name.

# COMMANDS

; commands: begin (scripts/reference writes this part)

*duramen serve [OPTION...]*
	Runs a node. With an empty data directory it starts a new cluster, or with --join becomes a member of one. A restart needs only --data: the data directory stores the addresses and settings of the last start, unless --listen, --http and --peer are all given.

	The node stays in the foreground, and prints `ready resp=... http=... peer=...` when it serves. At SIGTERM or SIGINT it writes a checkpoint and exits with code 0. SIGHUP does what `duramen config reload` does.

	Every flag is also an environment variable (--log-bytes: DURAMEN\_LOG\_BYTES) and a line of the configuration file (log-bytes = 4GiB); a flag overrides the environment, which overrides the file.

	Examples:

	duramen serve --data /var/lib/duramen

	duramen serve --data ./data --listen 7000 --http off

	duramen serve --data n2 --listen 7389 --http 7390 --peer 7391 --join 7381

	duramen serve --config /etc/duramen/duramen.conf

*duramen get [OPTION...] KEY*
	Prints the value of a key, and a line end; any other type than a string as JSON.

	Exit code 5: there is no such key. On a terminal, a value that is not text is shown in quotes, with escapes. A key that begins with - must follow --.

	Examples:

	duramen get greeting

	duramen get -b photos cat --raw > cat.jpg

	*\--node HOST:PORT[,...]*
		RESP or HTTP addresses of nodes, or ports of this machine, tried in turn; also DURAMEN\_NODE (default 127.0.0.1:7379)

	*\-b, --bucket NAME*
		the bucket, by name or number (default 0)

	*\--raw*
		print exactly the bytes, without a line end

	*\--hex*
		print the value in hex digits

	*\--hex-key*
		KEY is written in hex digits

*duramen set [OPTION...] KEY [VALUE]*
	Stores a value under a key, and prints OK once it is durable. Without VALUE, or if that is -, it stores all of standard input. The limit is 512 MiB, if client-memory allows that.

	A write whose outcome is not known is not sent to another node: the exit code is 1, and the message says so. After --, keys and values are taken as they are, even if they begin with -.

	Examples:

	duramen set greeting hello --ttl 60s

	duramen set -b photos cat < cat.jpg

	*\--node HOST:PORT[,...]*
		RESP or HTTP addresses of nodes, or ports of this machine, tried in turn; also DURAMEN\_NODE (default 127.0.0.1:7379)

	*\-b, --bucket NAME*
		the bucket, by name or number (default 0)

	*\--ttl TIME*
		the key expires after so long, like 60s

	*\-f, --file FILE*
		read the value from this file

	*\--raw*
		store VALUE as it is, even if it is -

	*\--hex*
		the value is written in hex digits

	*\--hex-key*
		KEY is written in hex digits

*duramen put [OPTION...] KEY [VALUE]*
	Stores a value under a key, and prints OK once it is durable. Without VALUE, or if that is -, it stores all of standard input. The limit is 512 MiB, if client-memory allows that.

	A write whose outcome is not known is not sent to another node: the exit code is 1, and the message says so. After --, keys and values are taken as they are, even if they begin with -.

	Examples:

	duramen put greeting hello --ttl 60s

	duramen put -b photos cat < cat.jpg

	*\--node HOST:PORT[,...]*
		RESP or HTTP addresses of nodes, or ports of this machine, tried in turn; also DURAMEN\_NODE (default 127.0.0.1:7379)

	*\-b, --bucket NAME*
		the bucket, by name or number (default 0)

	*\--ttl TIME*
		the key expires after so long, like 60s

	*\-f, --file FILE*
		read the value from this file

	*\--raw*
		store VALUE as it is, even if it is -

	*\--hex*
		the value is written in hex digits

	*\--hex-key*
		KEY is written in hex digits

*duramen del [OPTION...] KEY...*
	Deletes keys, and prints how many of them existed.

	Exit code 5: none of them existed. The keys are not deleted in one transaction. A key that begins with - must follow --.

	Examples:

	duramen del greeting user:1

	duramen scan session: --hex | xargs -r duramen del --hex-key

	*\--node HOST:PORT[,...]*
		RESP or HTTP addresses of nodes, or ports of this machine, tried in turn; also DURAMEN\_NODE (default 127.0.0.1:7379)

	*\-b, --bucket NAME*
		the bucket, by name or number (default 0)

	*\--hex-key*
		each KEY is written in hex digits

*duramen scan [OPTION...] [PREFIX]*
	Prints the keys of the whole cluster that begin with PREFIX, or all, one a line and in the order of their bytes.

	PREFIX is not a pattern: a \* in it is a star. A key or value that is not one line of text is shown in quotes, with escapes. Finding no key is no failure.

	Examples:

	duramen scan user: --values --limit 10

	duramen scan -b sessions | wc -l

	*\--node HOST:PORT[,...]*
		RESP or HTTP addresses of nodes, or ports of this machine, tried in turn; also DURAMEN\_NODE (default 127.0.0.1:7379)

	*\-b, --bucket NAME*
		the bucket, by name or number (default 0)

	*\--values*
		print each key's value after a tab

	*\--limit N*
		stop after this many keys

	*\--raw*
		print keys and values without quotes and escapes

	*\--hex*
		print keys and values in hex digits

	*\--hex-key*
		PREFIX is written in hex digits

*duramen watch [OPTION...] PREFIX*
	Prints a line for each change of a key that begins with PREFIX, until Ctrl-C: put KEY VALUE, delete KEY, or clear if the bucket was emptied, with tabs between the fields.

	If its node dies it continues through another, and prints each change once. A line that begins with reset says that changes were missed.

	Examples:

	duramen watch config:

	duramen watch '' --json --node db1,db2,db3

	*\--node HOST:PORT[,...]*
		RESP or HTTP addresses of nodes, or ports of this machine, tried in turn; also DURAMEN\_NODE (default 127.0.0.1:7379)

	*\-b, --bucket NAME*
		the bucket, by name or number (default 0)

	*\--from POSITION*
		begin with the changes after this position (default now)

	*\--positions*
		print the position at the start, after each change, and every 2 s

	*\--limit N*
		stop after this many changes

	*\--wait TIME*
		exit if no node can continue the watch for this long (default 20s)

	*\--raw*
		print keys and values without quotes and escapes

	*\--hex*
		print keys and values in hex digits

	*\--hex-key*
		PREFIX is written in hex digits

*duramen cli [OPTION...]*++
*duramen cli [OPTION...] COMMAND [ARGUMENT...]*++
*duramen cli [OPTION...] --eval FILE [KEY...] [, ARGUMENT...]*
	Sends commands as redis-cli does. On a terminal it shows a prompt with history, Tab completion and `help`. From a pipe it reads a command a line, and the exit code is 1 if one has failed. It stops at a failed SELECT, AUTH, HELLO, RESET, MULTI or WATCH.

	If the connection is lost, the next node of --node takes over. A write whose outcome is not known is never sent again.

	Examples:

	duramen cli

	duramen cli HSET user:1 name Ada

	duramen cli --json HGETALL user:1

	duramen cli --eval limit.lua user:1 , 100 60

	duramen cli --node 7379,7389,7399 < commands.txt

	*\--node HOST:PORT[,...]*
		RESP or HTTP addresses of nodes, or ports of this machine, tried in turn; also DURAMEN\_NODE (default 127.0.0.1:7379)

	*\-b, --bucket NAME*
		the bucket, by name or number (default 0)

	*\--raw*
		a line for each value, with its bytes as they are; the default unless the output is a terminal

	*\--no-raw*
		types, quotes and escapes as on a terminal, wherever the output goes

	*\--hex*
		as --raw, with strings in hexadecimal

	*\--eval FILE*
		run the Lua script in this file, or - for standard input; the words are its keys, a comma, and its arguments

	*\--history FILE*
		where the prompt keeps its history, or off; also DURAMEN\_HISTORY (default ~/.duramen\_history)

*duramen status [OPTION...]*
	Says OK, DEGRADED or NO WRITES, why, and what to do; then shows a row for each node.

	DEGRADED: writes are taken, but something needs attention. NO WRITES: some or all ranges refuse writes through the node that was asked. The exit code is 0 for OK, and 1 for anything else.

	*\--json*
		print the node's status as JSON

	*\--watch[=TIME]*
		show it again every second, or every TIME, until Ctrl-C

	*\--wait[=TIME]*
		wait until it is OK, for a minute or for TIME, also while no node answers yet

	*\--details*
		show all figures of the node: WAL, memory, store, addresses, lag

*duramen top [OPTION...]*
	Shows the cluster's state, rates and p99 of each node, moves, the slowest commands, and the busiest keys, ranges and clients of the last five seconds. q quits.

	Without a terminal, or with --count or --once, it prints plain text; with --json one line for each frame. The first frame comes after one interval, because nodes count only while top is running.

	*\--interval TIME*
		time between two frames, from 100ms to 1m (default 1s)

	*\-n, --count N*
		print this many frames, and end

	*\--once*
		print one frame, and end

*duramen member [OPTION...] list*++
*duramen member [OPTION...] remove NAME*++
*duramen member [OPTION...] replace NAME*++
*duramen member [OPTION...] replicas N*
	Lists the members of the cluster, or removes one for good. replace lets a new node with an empty data directory join under the name of a dead one. replicas sets how many replicas each range has; from then on the nodes' setting of that name is ignored.

	A change is refused if it would leave some data without a majority of its replicas.

*duramen leader [OPTION...] transfer NAME*
	Moves the leadership of ranges to a member. It stays there for ten minutes, or until the node that it was taken from restarts. The number of ranges that it prints includes range 0, which holds the list of members, so it can be one more than --ranges.

	*\--range N*
		only this range (0 holds the list of members); else all

*duramen drain [OPTION...]*
	Waits until every range keeps a majority of complete replicas without this node. The node serves all the while. Stop it within a minute: for that long, a drain of another node counts it as stopped.

	The command does not wait for a range that is meant to have fewer than three replicas, or has lost its majority already, nor while all running nodes are being drained.

	*\--timeout TIME*
		give up after this long; else wait without a limit

	*\--kubernetes*
		in a pod: if its StatefulSet was scaled down, remove the member first

*duramen move [OPTION...] list*++
*duramen move [OPTION...] pause [--all]*++
*duramen move [OPTION...] resume*++
*duramen move [OPTION...] limit RATE [--at-once N]*
	Shows, pauses or limits moves: ranges being copied between nodes, and buckets changing their layout.

	RATE is what each node may send in a second, like 50MiB; off: no limit; default: 100MiB, less while clients would be slowed down. A pause lasts until `resume`, even across restarts. It does not apply to ranges that have fewer live replicas than they should, unless --all is given. What was sent before a pause of up to a minute is kept.

	*\--all*
		pause: also stop the repair of missing replicas, which leaves data at risk

	*\--at-once N*
		limit: snapshots that a node sends at a time, 1 to 4 (default 4)

*duramen route [OPTION...] KEY*
	Shows where a key is and which path its requests take from a node: by the map of all leaders, and hop by hop on the Chord ring (serve --routing).

*duramen bucket [OPTION...] create NAME --mode MODE*++
*duramen bucket [OPTION...] list*++
*duramen bucket [OPTION...] info NAME*++
*duramen bucket [OPTION...] drop NAME*++
*duramen bucket [OPTION...] set NAME --layout LAYOUT*++
*duramen bucket [OPTION...] set NAME [--max-keys N] [--max-bytes SIZE] [--eviction POLICY]*
	Creates buckets, shows them, sets their layouts and quotas, and drops them.

	In a directory bucket, a key's lease and value move to the node that uses the key (`duramen own`). Dropping a bucket deletes all its keys.

	*\--mode MODE*
		create: leader (Raft, the usual choice); directory (keys move to the node that uses them); quorum or gossip (leaderless)

	*\--protocol PROTOCOL*
		create, mode directory: how lease requests are routed: arrow, ivy or arvy

	*\--policy POLICY*
		create, protocol arvy: how requests rearrange the routing tree: random, edge-min, ratio, pair-min or dynamic-star

	*\--tree TREE*
		create, mode directory: where a new vertex joins the routing tree of a key: zonestar (at its zone's hub), star (at the first vertex), attach3 (nearest of three) or mst (nearest of all)

	*\--replicas N*
		create: fail if the cluster keeps fewer replicas than this

	*\--layout LAYOUT*
		create, set: together keeps all keys in one range, for transactions over any of them; spread uses all ranges; auto gathers them when a command needs it

	*\--together*
		create, set: as --layout together

	*\--max-keys N*
		create, set: maximum number of keys; 0: no limit

	*\--max-bytes SIZE*
		create, set: maximum size of all keys and values; 0: no limit

	*\--eviction POLICY*
		create, set: what happens at the quota, as in Redis: noeviction, allkeys-lru, allkeys-lfu, volatile-ttl and others

*duramen own [OPTION...] KEY -- COMMAND [ARG...]*
	Waits for the exclusive lease on a key of a directory bucket, and runs a command while holding it.

	The command gets the lease's epoch in DURAMEN\_FENCE, and also DURAMEN\_KEY and DURAMEN\_BUCKET. Writes with that fence are refused once the lease is lost. If the lease is lost or about to expire, the command gets SIGTERM. SIGKILL follows after 5 s, or when the lease expires if that is sooner.

	The exit status is the command's (128 + N if signal N ended it; 126, 127: it cannot be run), or 1 if the lease was not granted or was lost. With --json the command's output goes to standard error.

	*\--node HOST:PORT[,...]*
		RESP or HTTP addresses of nodes, tried in turn, and then the members that they name; also DURAMEN\_NODE (default 127.0.0.1:7380)

	*\-b, --bucket NAME*
		the key's bucket; not needed if there is only one directory bucket

	*\--ttl TIME*
		the lease expires after this long if it cannot be renewed (default 10s)

	*\--wait TIME*
		how long to wait for the lease (default 60s)

*duramen directory [OPTION...] KEY*
	Shows which node holds the lease on a key of a directory bucket, which nodes wait for it, and the tree along which lease requests travel: each node is shown below the one that it forwards requests to.

	*\-b, --bucket NAME*
		the key's bucket; not needed if there is only one directory bucket

*duramen backup [OPTION...]*
	Copies the data of a running cluster, as of one moment, into one compressed and checksummed file. Any node can be asked. The file gets its name only when it is on disk, and was read back and verified. To a device or a pipe, the backup is streamed without that check.

	Examples:

	duramen backup --out monday.backup

	duramen backup --every 1h --keep 24 --dir /backup

	duramen backup --continuous --retain 7d --dir s3://backups/prod

	duramen backup --make-key backup.key

	duramen backup --dir /backup --key-file backup.key --after 'scp "$1" vault:'

	duramen backup --node db1:7380 --out - | ssh vault 'cat > db1.backup'

	*\--out FILE*
		where the backup goes; - is standard output

	*\--dir DIR*
		instead of --out: a new file in this directory or s3://BUCKET/PREFIX, named by the time

	*\--continuous*
		until stopped, also store the log in --dir every second; --every is then 6h by default

	*\--retire*
		tell the cluster that its continuous backup was stopped for good, and make no backup

	*\--keep N*
		keep the newest N good, scheduled backups of this cluster in --dir, all later files, and the last backup from before a sharp drop in size; remove older ones

	*\--retain TIME*
		keep what is needed to restore any time within this span, such as 7d; without this and --keep, nothing is removed; also DURAMEN\_BACKUP\_RETAIN

	*\--every TIME*
		back up now, and then at this interval until stopped: 15m, 1h, 1d

	*\--after COMMAND*
		shell command to run after each verified backup and each log segment, with the file as $1 and DURAMEN\_BACKUP\_FILE; also DURAMEN\_BACKUP\_AFTER

	*\--after-timeout TIME*
		stop that command if it takes longer (default 6h)

	*\--key-file FILE*
		encrypt with the key in this file; also DURAMEN\_BACKUP\_KEY\_FILE

	*\--make-key FILE*
		write a new key for --key-file, and make no backup

	*\--local*
		back up only this node's replicas, which may be stale; it must have every range

	*\--salvage*
		when a majority is lost for good: the newest replica of each range from the nodes that answer

*duramen compact [OPTION...]*
	Gives the disk space of deleted keys, of ranges that have moved away, and of spare WAL files back to the file system while the node runs. An idle node does this by itself.

*duramen restore [OPTION...]*
	Makes a data directory from a backup, which appears only when all of it is on disk, or fills a running, empty cluster of any size. If that is interrupted, run the same command again to resume.

	Examples:

	duramen restore --in monday.backup --data ./data

	duramen restore --in monday.backup --node db1:7380

	duramen restore --in s3://backups/prod --data ./data --at 2026-12-29T10:15:00Z

	duramen restore --in /backup --node db1:7380 --bucket 0 --replace --before ID

	*\--in FILE*
		the backup, or a directory or s3://BUCKET/PREFIX with backups; - is standard input

	*\--list*
		show the times that can be restored, and the flushes and drops

	*\--at TIME*
		the state at this time (RFC 3339, '2026-12-29 10:15 UTC' or '10min ago'); else the newest

	*\--before ID*
		the last state before this flush or drop of --list

	*\--cluster ID*
		which cluster, if --in has backups of several

	*\--deleted WHEN*
		read files behind S3's delete markers: yes, no, or auto if the others do not suffice (default auto)

	*\--data DIR*
		the new data directory; must be absent or empty

	*\--node HOST:PORT[,...]*
		instead of --data: fill the empty cluster that these nodes belong to; also DURAMEN\_NODE

	*\-b, --bucket NAME*
		with --node: only this bucket, while the others serve

	*\--as NAME*
		restore that bucket under this name

	*\--replace*
		replace that bucket's keys, once the restored ones are verified

	*\--allow-lost-ranges*
		restore a salvaged backup although some of its ranges are gone

	*\--allow-older*
		accept an older state if the backups lack the one that is asked for

	*\--allow-empty*
		accept quorum and gossip buckets without keys if no full backup has them

	*\--allow-partial*
		accept a state that was saved while the cluster was half restored

	*\--allow-eviction*
		accept that a quota of the cluster evicts restored keys

	*\--key-file FILE*
		the key of an encrypted backup; also DURAMEN\_BACKUP\_KEY\_FILE

	*\--dry-run*
		read and check everything, change nothing

*duramen verify [OPTION...] DIR|FILE|s3://BUCKET/PREFIX*
	Checks every checksum of a stopped node's data directory, or of a backup (- is standard input), and the structure of collections. In a data directory it also compares each search index with its documents. In a directory or s3://BUCKET/PREFIX with backups it checks all, and that their log has no gap. If there is damage, each finding is a line on standard error, and the exit code is 3.

	*\--in PLACE*
		what to verify, as for restore

	*\--deleted WHEN*
		read files behind S3's delete markers: yes, no, or auto if the others do not suffice (default auto)

	*\--key-file FILE*
		the key of an encrypted backup; also DURAMEN\_BACKUP\_KEY\_FILE

*duramen import [OPTION...] FILE|DIR|-*
	Loads an RDB file, an append-only file or an append-only directory into a running cluster. Files may be compressed with gzip or zstd. Each database goes to the bucket with its number, which must be empty. After an interruption, run it again.

	Examples:

	duramen import dump.rdb --dry-run

	duramen import /var/lib/redis/appendonlydir

	*\--dry-run*
		change nothing, and list what would not fit

	*\--skip-unsupported*
		leave out the keys that do not fit, and name them

	*\--merge*
		load into buckets that have keys, replacing those with the same name

	*\--allow-eviction*
		succeed even if the quota of a bucket evicts keys

*duramen follow [OPTION...] redis[s]://[USER:PASSWORD@]HOST:PORT*++
*duramen follow [OPTION...] --promote [--pause|--force] [URL]*++
*duramen follow [OPTION...] --cancel*
	Copies a running Redis, Valkey or Redis Cluster as a replica does, and follows it until SIGINT or SIGTERM; the same command resumes. Clients can read the buckets meanwhile. The password may also be in DURAMEN\_SOURCE\_PASSWORD.

	Examples:

	duramen follow redis://old-host:6379

	duramen follow --promote --pause

	*\--promote*
		catch up, compare both sides, copy the users, and open the buckets for writes

	*\--pause*
		with --promote: pause writes at the source, and leave them paused

	*\--carry-settings*
		with --promote: apply the settings of the source that differ, such as maxmemory

	*\--force*
		with --promote: open the buckets as they are, without asking the source

	*\--cancel*
		stop following, and empty and open the locked buckets

	*\--restart*
		take a new full copy instead of resuming

	*\--skip-unsupported*
		leave out the keys that do not fit, and name them

	*\--drop-functions*
		let a full copy remove the cluster's libraries that the source lacks

	*\--source-ca FILE*
		TLS to the source, trusting these CAs in place of the system's

	*\--source-cert FILE*
		TLS to the source, with this client certificate

	*\--source-key FILE*
		the key of that certificate

*duramen export [OPTION...]*
	Writes the keys and functions of one moment as an RDB file, which Redis 7, Redis 8 and Valkey load. Named buckets become the databases that are free. The commands that create search indexes go to FILE.indexes. It needs space for a copy of the data in TMPDIR.

	Examples:

	duramen export --out dump.rdb

	*\--out FILE*
		the RDB file; - is standard output

	*\--for SERVER*
		redis-7, redis-8, redis-8.0 or valkey: needed for hash fields that expire, which redis-7 makes permanent (default any)

	*\--skip-unsupported*
		leave out the libraries and types that the server cannot load, and name them

	*\-b, --bucket NAME*
		only this bucket, as database 0

*duramen bench [OPTION...]*
	Puts load on any RESP server, or on a storage engine in this process, and reports throughput and latency.

	Examples:

	duramen bench --load --clients 50 --workload get

	duramen bench --node 127.0.0.1:6379 --workload a --rate 50000 --plot a.svg

	duramen bench --node 127.0.0.1:7379,127.0.0.1:7389,127.0.0.1:7399 --workload mixed

	duramen bench --node 127.0.0.1:7379,127.0.0.1:7389 --load --workload own --locality 90

	duramen bench --node 127.0.0.1:7379,127.0.0.1:7389 --load --workload a --mode quorum

	duramen bench --load --command zrange --keys 1 --elements 1M

	duramen bench --engine duramen,lmdb,rocksdb --in-flight 64 --rounds 3

	duramen bench --engine disk,log --in-flight 64

	What is measured, and how: docs/BENCH.md.

	*\--node HOST:PORT[,...]*
		RESP server to load, or a node's HTTP address (default 127.0.0.1:7379; also DURAMEN\_NODE). Several, here or by repeating the flag, are nodes of one cluster: connections are spread over those that answer (default 127.0.0.1:7379)

	*\--password TEXT*
		AUTH with it (or set DURAMEN\_PASSWORD)

	*\--users N*
		Spread the connections over N users: the name of --user followed by 0 to N-1

	*\--resp3*
		Open connections with HELLO 3

	*\--wait N*
		Send WAIT N after every SET; both are one operation (Redis with replicas)

	*\--engine NAME[,NAME...]*
		Instead of a server, engines in this process: duramen, lmdb, rocksdb, log, disk. Several are measured in turn, round by round. NAME:IO chooses the WAL's back end, as in log:dsync,log:ring-dsync

	*\--workload NAME*
		set (default), get, mixed, the YCSB mixes a to f; own (read, then write, under the lease on the key), own-incr, watch (the same as a transaction); jobs (a program reads ten keys and writes two), trips (a client does); hash, list, sets, zset (writes and reads of one type), queue (ZADD and ZPOPMIN in turn on one key); for engines also scan and apply

	*\--command NAME*
		Only this command about collections, or the one that takes from the queue: hset, hincrby, hget, hgetall, lpush, rpush, lpop, lrange, sadd, sismember, zadd, zpopmin, zremrangebyrank, zscore or zrange

	*\--locality PERCENT*
		Give each node a share of the keys; this percentage of its clients' requests goes to that share, the rest to other nodes' keys (default: all use all keys; own and own-incr: 100) (default 100)

	*\--ratio SET:GET*
		Ratio of writes to reads in the mixed workload (default 1:10)

	*\--clients N*
		Connections (default 50)

	*\--pipeline N*
		Requests in flight on each connection (default 1)

	*\--rate N*
		Open loop: N arrivals a second whatever the answers do; latency counts from the arrival

	*\--seconds S*
		Measured time (default 10)

	*\--warmup S*
		Warm-up time, which is not measured (default 0)

	*\--requests N*
		Stop after N requests instead

	*\--threads N*
		RESP: generator threads (default 1). Engines: threads that block in put or get (default 1)

	*\--in-flight N*
		Engines: one thread keeps N writes in flight; engines without that use N threads

	*\--rounds N*
		Repeat, and report the median (default 1)

	*\--busy N*
		N threads that do nothing but occupy the CPUs

	*\--keys N*
		Keys "key:000000000000" up to N (default 1,000,000) or, of collections, 100,000 (default 1M)

	*\--elements N*
		Elements of each collection (default 10; lrange and zrange: 100; queue: 10,000)

	*\--value-size BYTES*
		Size of values (default 100) or, in collections, 16 (default 100)

	*\--random-values*
		Other bytes in every value; else one block that no compressor can shrink

	*\--distribution NAME*
		uniform, zipfian, latest, sweep: all in turn (default: as the workload says)

	*\--theta X*
		Skew of zipfian, above 0 and below 1 (default 0.99)

	*\-b, --bucket NAME*
		Bucket of the keys; made if there is none, in mode directory or with --mode (own and own-incr: bench)

	*\--mode MODE*
		Mode of that bucket: leader, directory, quorum or gossip (its name by default: bench-MODE)

	*\--load*
		Write all keys first (engines always do)

	*\--load-only*
		Write all keys and stop

	*\--seed N*
		Seed of all random choices (default 1)

	*\--dir DIR*
		Where engines keep their data (default: a temporary directory)

	*\--memory BYTES*
		Memtables or block cache (default 512MiB)

	*\--log-bytes BYTES*
		Disk space for the WAL (default: the engine's)

	*\--ranges N*
		Ranges of a new store (default: the engine's)

	*\--log-io NAME*
		auto, dsync, ring-dsync, ring-link, posix

	*\--checkpoint on|off*
		Checkpoints while measuring (default on)

	*\--dirty PERCENT*
		Rewrite that share of the keys after the load, so that it is still in the memtable

	*\--read*
		Same as --workload get

	*\--scan*
		Same as --workload scan

	*\--json FILE*
		Everything as one JSON object; with - or without a FILE on standard output

	*\--plot FILE.svg*
		Latency and throughput as a picture

	*\--emit FILE*
		Write the load as RESP commands into FILE ('-': standard output) and stop

	*\--no-progress*
		No progress line

*duramen sim [OPTION...]*
	Run the deterministic simulator: real nodes over simulated disks, stores, clocks and network, with faults drawn from the seed; clients' histories are checked for linearizability, replicas for equality.

	Exit status: 0 no fault was found, 1 a safety violation, 3 no progress within its bound.

	Replay what was found with the printed seed, nodes, ticks and scenario.

	*\-s, --seed N*
		First seed; drawn from the clock if absent

	*\-t, --ticks N*
		Steps of the phase with faults, of 10 ms each with several nodes (default 2000)

	*\-r, --runs N*
		Seeds to run, counting up from the first (default 1)

	*\-n, --nodes N*
		Nodes, 3 to 7 (default 3), or 1: another simulation, of the store alone; with placement and scale up to 1000, with chord to 100000

	*\--spread*
		the numbered buckets of a single run begin spread, which the scenario order does not pass

	*\-c, --scenario NAME*
		cluster, partition, crash, membership, disk, clock, freeze, all, folder, rollback, full, slow, expiry, ranges, keyspace, backup, continuous, restore, own, jobs, scripts, quorum, voters, doubt, gossip, buckets, guests, watch, planned, failover, slow-turns, resend, blocking, collections, transactions, regroup, order, growth, replicas, quorum-replicas, large, busy, streams, documents, search, pubsub, messages, messages-resend, messages-planned, eviction, users or mending; with one node calm, crash, cache, torn, eio, full, store, rot, clock or mixed; drawn from the seed if absent (those up to all). Others have sizes of their own: placement (where replicas go while a cluster grows to so many nodes), scale (what each of so many members costs the others), chord (the ring of --routing chord alone; --ticks: default 6000, fewer for more than 20000 nodes), directory (the trees along which a key's lease travels; --runs: default 2000)

	*\--ranges N*
		With placement and scale: ranges, a power of two (default 64)

	*\--replicas N*
		With placement: replicas of a range, 1 to 7 (default 3)

	*\--churn TIME*
		With chord: time in which half of the nodes are replaced, like 600 or 10min (default), or off

	*\--json FILE*
		Write the outcome as JSON, or the figures of placement, scale, chord and directory; with - or without a FILE to standard output

	*\--plot FILE.svg*
		With chord: draws how many lookups took how many hops; with directory: how long the path of a request is, by policy, tree and number of vertices

	*\--trace FILE.json*
		With directory: only the run of the first seed, written there for the dashboard to replay

	*\--campaign*
		Run seeds on all CPUs until SIGINT or SIGTERM, or --runs: clusters of 3, 5 and 7 nodes and all scenarios in turn

	*\--failures FILE*
		Where a campaign appends the runs that failed, each with the command that replays it (default sim-failures.txt)

	*\-C, --coverage*
		Show at the end how often each kind of fault happened

	*\-v, --verbose*
		Show the node's own log lines

*duramen passwd [OPTION...]*
	Reads a password from the terminal or from standard input and prints its argon2id hash, for requirepass or a password-file.

*duramen secret [OPTION...] rotate [FILE]*++
*duramen secret [OPTION...] status*++
*duramen secret [OPTION...] new FILE*++
*duramen secret [OPTION...] show FILE*++
*duramen secret [OPTION...] combine FILE --use FILE [--new FILE | --old FILE]*
	Makes the secret that the nodes of a cluster share, or changes it while they serve clients. Only fingerprints are shown, never secrets.

	rotate changes the secret of all members, through any one of them: `duramen secret rotate --node HOST:PORT`. All accept the new secret, then use it, then drop the old one, and each writes that into its cluster-secret-file. The new secret is random, or that of FILE, which is sent to the node. While a member is down, no step is taken. After an interruption, run it again.

	status shows what each member uses and accepts. new makes a file with a random secret. show prints the fingerprints in a file.

	combine is for files that the nodes cannot write. It writes FILE from files with one secret each. Take three steps, each on all nodes, with `duramen config reload`, SIGHUP or a restart after it: --use OLD --new NEW; then --use NEW --old OLD; then --use NEW.

	*\--until STEP*
		rotate: stop after this step: accept, use or drop

	*\--use FILE*
		combine: the secret to use

	*\--new FILE*
		combine, rotate: the secret that will be used next

	*\--old FILE*
		combine: the secret that was used before

*duramen cert [OPTION...]*
	Makes a CA, a certificate for a node and one for a client, each as NAME.crt and NAME.key. If the directory already has a CA, it signs the new certificates. Existing certificates are kept.

	Examples:

	duramen cert

	duramen cert --name n2 --host db2.example.com,10.0.0.2

	duramen cert --client alice,bob

	*\--dir DIR*
		the directory of the CA and its certificates (default tls)

	*\--host HOST[,...]*
		names and IP addresses under which clients reach the node, besides localhost, 127.0.0.1, ::1 and this machine's name

	*\--name NAME*
		name of the node's certificate and its files (default server)

	*\--client USER[,...]*
		certificates for clients, which log in as these users

	*\--days N*
		how long the certificates are valid (default 365)

	*\--force*
		replace existing certificates; never the CA

*duramen config [OPTION...] check|show|list*++
*duramen config [OPTION...] reload [--node HOST:PORT]*
	Reads flags, environment and configuration file as `duramen serve` does. check: also reads the password, secret and TLS files, and says what is wrong (exit code 2) or that all settings are valid. show: prints every setting and where it came from. list: prints what settings there are, as the manual has them. reload: makes a running node read its TLS files and cluster secret again; it has flags of its own.

*duramen config reload [OPTION...]*
	Makes one node read its certificate, key, CA file and cluster secret again, as SIGHUP does. No connection ends. If a file is wrong, the node keeps what it has, and the exit code is 1. Settings are not read again.

*duramen completion [OPTION...] bash|zsh|fish*
	Prints the completions of a shell.

	Example:

	\. <(duramen completion bash)

*duramen version [OPTION...]*
	Prints the version.

# SHARED FLAGS

Every command takes the first three, and those that talk to a node take the others.

*\--json*
	print the result, or the error, as JSON

*\-h, --help*
	show this help

*\--usage*
	list the flags only

*\--password-file FILE*
	file whose first line is the password, if the node wants one; else DURAMEN\_PASSWORD

*\--user NAME*
	log in as this user; also DURAMEN\_USERNAME

*\--tls*
	connect with TLS; also DURAMEN\_USE\_TLS=yes

*\--ca FILE*
	TLS, trusting these CAs in place of the system's; also DURAMEN\_CA\_FILE

*\--sni NAME*
	TLS, expecting this name in the certificate instead of the host; also DURAMEN\_SNI

*\--cert FILE*
	TLS, with this client certificate; also DURAMEN\_CERT\_FILE

*\--key FILE*
	the key of that certificate; also DURAMEN\_KEY\_FILE

*\--node HOST:PORT[,...]*
	RESP or HTTP addresses of nodes, or ports of this machine, tried in turn; also DURAMEN\_NODE (default 127.0.0.1:7380)

; commands: end

In *--node*, a port alone is one of this machine, and a host alone has the default port. redis://, rediss://, http:// or https:// may
stand before an address. A node that says nothing for 2 s is passed over.

# SETTINGS

Each is a flag of *serve*, an environment variable, and a line _name = value_ of the configuration file; a flag wins over
the environment, which wins over the file. Sizes: 64MiB, 1GB, 1048576. Times: 500ms, 10s, 5m, 1h, 1d. Addresses:
host:port, a port of this machine, [::1]:port, off. # and ; begin comments at the start of a line and after a space; a
value may stand in quotes.

; settings: begin (scripts/reference writes this part)

*--data* DIR, DURAMEN_DATA
	data directory of this node; created if it does not exist

*--listen* HOST:PORT, DURAMEN_LISTEN, default 127.0.0.1:7379
	address for Redis clients; port 0 picks a free one, off serves none

*--http* HOST:PORT, DURAMEN_HTTP, default 127.0.0.1:7380
	address of the HTTP interface, metrics and dashboard, or off

*--sentinel-listen* HOST:PORT, DURAMEN_SENTINEL_LISTEN
	address of a port that is only a Sentinel; it takes TLS if tls-listen is set

*--unixsocket* PATH, DURAMEN_UNIXSOCKET
	Unix socket for Redis clients on this machine

*--unixsocketperm* MODE, DURAMEN_UNIXSOCKETPERM, default 700
	permissions of that socket, in octal

*--tls-listen* HOST:PORT, DURAMEN_TLS_LISTEN
	address for Redis clients with TLS; if it is the same as listen, that port takes both

*--tls-http* HOST:PORT, DURAMEN_TLS_HTTP
	address of HTTPS; if it is the same as http, that port takes both

*--tls-cert* FILE, DURAMEN_TLS_CERT
	the node's certificate, followed by its intermediate certificates, as PEM

*--tls-key* FILE, DURAMEN_TLS_KEY
	its private key, as PEM without a passphrase; others must not be able to read it

*--tls-ca* FILE, DURAMEN_TLS_CA
	the CAs that sign client certificates; without it, clients are not asked for a certificate

*--tls-clients* optional|required, DURAMEN_TLS_CLIENTS, default optional
	whether clients with TLS must show a certificate

*--require-tls* yes|no, DURAMEN_REQUIRE_TLS, default no
	refuses to start if other machines could reach an address without TLS

*--peer* HOST:PORT, DURAMEN_PEER, default 127.0.0.1:7381
	address for other nodes; port 0 picks a free one, off keeps the node alone

*--advertise-peer* HOST:PORT, DURAMEN_ADVERTISE_PEER
	address that other nodes connect to, if it is not peer: behind NAT, or with peer on 0.0.0.0

*--advertise-resp* HOST:PORT, DURAMEN_ADVERTISE_RESP
	address that Sentinel and Redis Cluster clients are sent to, if it is not listen

*--advertise-http* HOST:PORT, DURAMEN_ADVERTISE_HTTP
	address that HTTP clients and the dashboard's links are sent to, if it is not http

*--advertise-tls-resp* HOST:PORT, DURAMEN_ADVERTISE_TLS_RESP
	address that Redis clients with TLS are sent to, if it is not tls-listen

*--advertise-tls-http* HOST:PORT, DURAMEN_ADVERTISE_TLS_HTTP
	address that HTTPS clients are sent to, if it is not tls-http

*--advertise-sentinel* HOST:PORT, DURAMEN_ADVERTISE_SENTINEL
	address at which clients are told to reach this Sentinel, if it is not sentinel-listen

*--join* HOST:PORT[,...], DURAMEN_JOIN
	peer address of any running node of the cluster to join; needed only while the data directory is empty

*--join-timeout* TIME, DURAMEN_JOIN_TIMEOUT, default 60s
	how long to keep trying to join

*--cluster-secret-file* FILE, DURAMEN_CLUSTER_SECRET_FILE
	file with the secret all nodes share; needed unless peer is on loopback and there is no password

*--name* NAME, DURAMEN_NAME
	name of this node, fixed at the first start; generated if not given

*--zone* ZONE, DURAMEN_ZONE
	failure domain of this node, such as its rack; replicas are spread over zones

*--kubernetes-service* NAME, DURAMEN_KUBERNETES_SERVICE
	in a pod without a zone: ask Kubernetes for the zone that this service lists for the pod

*--weight* W, DURAMEN_WEIGHT, default 1
	this node's share of replicas and leaderships, relative to a node of weight 1

*--replicas* N, DURAMEN_REPLICAS, default 3
	replicas of each range; a higher number on all members takes effect, unless `duramen member replicas` has set one

*--replace-after* TIME, DURAMEN_REPLACE_AFTER, default 10min
	the replicas of a node that has been dead this long are rebuilt on other nodes; or off

*--forget-after* TIME, DURAMEN_FORGET_AFTER, default 10min
	minimum time for which quorum and gossip buckets keep tombstones of deleted keys

*--deadline-ms* MILLISECONDS, DURAMEN_DEADLINE_MS, default 2000
	a request that needs other nodes fails after this long

*--leases* yes|no, DURAMEN_LEASES, default no
	leaders serve reads under a lease, without asking a majority; needs clocks with little drift

*--routing* HOW, DURAMEN_ROUTING, default map
	how this node finds a key's leader: map (it knows all leaders) or chord (it asks hop by hop on a Chord ring)

*--ranges* N, DURAMEN_RANGES, default 64
	number of ranges (Raft groups) that the key space is split into, a power of two; fixed at the first start

*--memory* SIZE, DURAMEN_MEMORY, default 512MiB
	memory for new writes, Raft entries, checkpoints and the read cache

*--log-bytes* SIZE, DURAMEN_LOG_BYTES, default 4GiB
	disk space the WAL may take; writes wait when it is full

*--log-io* HOW, DURAMEN_LOG_IO, default auto
	how the WAL is written: auto, dsync, ring-dsync, ring-link or posix

*--io* HOW, DURAMEN_IO, default auto
	how connections are served: auto, uring or posix (epoll, which makes log-io auto avoid io_uring too)

*--io-threads* N|auto, DURAMEN_IO_THREADS, default auto
	threads for the network I/O and parsing of clients; auto uses none on up to 2 cores

*--read-phase-us* MICROSECONDS, DURAMEN_READ_PHASE_US, default 100
	the I/O threads help to run reads when a turn has this much work; off for never

*--requirepass* SECRET, DURAMEN_REQUIREPASS
	password of all clients, plain or as `duramen passwd` prints it; other users of the machine can see flags, so prefer password-file

*--password-file* FILE, DURAMEN_PASSWORD_FILE
	file whose first line is the password, plain or as `duramen passwd` prints it

*--connections* N, DURAMEN_CONNECTIONS, default 10000
	maximum number of client connections; more are refused with an error

*--output-limit* SIZE, DURAMEN_OUTPUT_LIMIT, default 1GiB
	longest reply; a longer one is replaced by an error

*--client-memory* SIZE, DURAMEN_CLIENT_MEMORY, default 256MiB
	memory of all connections together; it also limits one value, reply or transaction

*--idle-timeout* TIME, DURAMEN_IDLE_TIMEOUT, default off
	closes connections idle for longer, or off

*--notify-keyspace-events* LETTERS, DURAMEN_NOTIFY_KEYSPACE_EVENTS
	classes of keyspace events that are published, as in Redis, until CONFIG SET changes them

*--script-timeout* TIME, DURAMEN_SCRIPT_TIMEOUT, default 60s
	CPU time after which a Lua script is stopped and its writes are undone

*--busy-reply-threshold* MILLISECONDS, DURAMEN_BUSY_REPLY_THRESHOLD, default 5000
	other clients get -BUSY once a command has run for so long; 0 for never

*--script-memory* SIZE, DURAMEN_SCRIPT_MEMORY, default 512MiB
	memory that a Lua script may take

*--databases* N, DURAMEN_DATABASES, default 16
	number of numbered buckets, the databases of Redis; the same on all nodes

*--initial-layout* gathered|spread, DURAMEN_INITIAL_LAYOUT, default gathered
	layout of a new cluster's numbered buckets: gathered (all keys in one range) or spread (over all ranges); spread by default with redis-cluster yes or gather-limit 0

*--follow-clients* yes|no, DURAMEN_FOLLOW_CLIENTS, default yes
	the replica that gets most commands of a gathered bucket becomes its leader

*--gather-limit* SIZE, DURAMEN_GATHER_LIMIT, default 128MiB
	largest spread bucket that is automatically moved into one range (gathered) when a command needs keys of several ranges; 0 for never

*--slowlog-us* MICROSECONDS, DURAMEN_SLOWLOG_US, default 10000
	commands that take longer go to SLOWLOG; off for none

*--slowlog-len* N, DURAMEN_SLOWLOG_LEN, default 128
	entries SLOWLOG keeps

*--enable-debug-command* yes|no, DURAMEN_ENABLE_DEBUG_COMMAND, default no
	allows DEBUG

*--redis-cluster* auto|yes|no, DURAMEN_REDIS_CLUSTER, default auto
	which Redis clients are redirected (-MOVED) to a key's leader: auto (those that sent CLUSTER SLOTS, CLUSTER SHARDS or ASKING), yes (all) or no (none)

*--redis-version* X.Y.Z, DURAMEN_REDIS_VERSION, default 7.4.0
	version of Redis that INFO, HELLO and scripts report; it changes no command

*--sentinel-names* NAME[,...], DURAMEN_SENTINEL_NAMES, default mymaster,master,redis-master,redis,default,duramen
	master names that SENTINEL MASTERS lists, for clients that look up their master there

*--jobs-dir* DIR, DURAMEN_JOBS_DIR
	directory of executables that clients may run as jobs; none if not given

*--jobs-timeout* TIME, DURAMEN_JOBS_TIMEOUT, default 10s
	an executable job that runs longer than this is killed

*--scrub* yes|no, DURAMEN_SCRUB, default yes
	checks every stored value in the background

*--compression* yes|no, DURAMEN_COMPRESSION, default yes
	compresses values with zstd when they are written to the store

*--accept-loss* LSN, on the command line only
	truncates a damaged WAL at this LSN, which the error at startup names; writes acknowledged from there on are lost

*--accept-older-copy* yes|no, on the command line only, default no
	lets a snapshot of a member's disk replace that member at a new address; the original is refused from then on

*--rescue* yes|no, on the command line only, default no
	if you are locked out: the user default may do everything on this node, which then listens on loopback only

*--allowed-hosts* NAME[,...], DURAMEN_ALLOWED_HOSTS
	additional host names that are accepted in the HTTP Host header, besides this machine's

*--log-level* LEVEL, DURAMEN_LOG_LEVEL, default info
	debug, info, warn or error

*--log-format* FORMAT, DURAMEN_LOG_FORMAT, default logfmt
	logfmt or json, one line an event on standard error

*--audit-log* FILE|syslog, DURAMEN_AUDIT_LOG
	where to log each login, refusal and change; no audit log if not given

*--user* USER[:GROUP], DURAMEN_USER
	system user that the node switches to, without capabilities, after binding its ports and reading its keys

*--seccomp* HOW, DURAMEN_SECCOMP, default auto
	what happens on system calls that a node does not need: auto (they fail), kill (the node ends) or no; with jobs-dir there is no filter

*--core-dumps* yes|no, DURAMEN_CORE_DUMPS, default no
	a crash may leave a core dump, which has passwords, TLS keys and values in it

*--config* FILE, DURAMEN_CONFIG, not in a file
	file with settings, one `name = value` a line

; settings: end

# EXIT STATUS

*0*
	Done.

*1*
	The operation failed.

*2*
	Wrong usage or settings.

*3*
	Data is damaged.

*4*
	Durability lost: a write or sync of the WAL failed.

*5*
	The key is absent; of *del*, all of them.

*duramen own* ends with the status of its command.

# FILES

_/etc/duramen/duramen.conf_
	Settings of the packaged service.

_/var/lib/duramen_
	Its data.

# EXAMPLES

	duramen serve --data ./data

	duramen set greeting hello

	duramen get greeting

	duramen status --node db1,db2,db3

	duramen backup --out monday.backup

	duramen own nightly-report -- ./make-report

# SEE ALSO

*redis-cli*(1), /usr/share/doc/duramen/reference/commands.md, and the other pages of the manual in /usr/share/doc/duramen
