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

; commands: end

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
