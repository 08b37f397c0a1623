duramen(1)

# NAME

duramen - durable key-value store that speaks the Redis protocol and HTTP

# SYNOPSIS

*duramen* _COMMAND_ [_FLAG_...]

*duramen serve* --data _DIR_ [_FLAG_...]

# DESCRIPTION

Duramen acknowledges a write when it is on disk. It keeps data in LMDB, new writes in memory, and a write-ahead log
before both. Clients of Redis and HTTP can use it; see the README for what is supported and what is promised.

# COMMANDS

Every command takes *--json*, and then prints its result, or _{"error":{"code":...,"message":...}}_, as JSON on standard output;
docs/JSON.md has the shapes. A command's flags may also stand before its name. *duramen help* _COMMAND_ lists them.

*serve*
	Runs a node in the foreground. Prints _ready resp=... http=... peer=..._ on standard output when it serves. On SIGTERM and
	SIGINT it writes a checkpoint and ends with exit code 0; SIGHUP does what *config reload* does; others are logged and change nothing.
	With TLS the line ends with _tls-resp=... tls-http=..._. A restart needs only *--data*: the data directory stores the addresses
	and settings of the last start, unless *--listen*, *--http* and *--peer* are all given.

*get* KEY [--raw | --hex] [--hex-key] [-b _BUCKET_]
	Prints the value of a key and a line end; with *--raw* exactly its bytes. *--hex* prints hex digits, and *--hex-key* reads KEY
	as such. *-b* names a bucket, which must exist. A key that begins with \- and is no number must follow \-\-.

*set* KEY [VALUE | --file _FILE_] [--ttl _TIME_] [--raw | --hex] [--hex-key] [-b _BUCKET_], *put*
	Stores a value and prints _OK_. Without VALUE, or if that is \-, it stores standard input; after \-\- or
	with *--raw* a dash is a dash. With *--hex* the value is in hex digits. A bucket that does not exist is made. A write whose
	outcome is not known is not sent again; the command says so and fails.

*del* KEY... [--hex-key] [-b _BUCKET_]
	Deletes keys and prints how many existed. The exit status is 5 if none did.

*scan* [PREFIX] [--values] [--limit _N_] [--raw | --hex] [--hex-key] [-b _BUCKET_]
	Lists the keys that begin with PREFIX, one a line, in the order of their bytes. What is not one line of text is put in quotes,
	with escapes.

*watch* PREFIX [--from _POSITION_] [--positions] [--limit _N_] [--wait _TIME_] [--raw | --hex] [--hex-key] [-b _BUCKET_]
	Prints _put KEY VALUE_, _delete KEY_ or _clear_ for each change, and _reset_ if changes were missed. If its node dies it goes
	on through another, and gives up after *--wait* (20s) without any. *--positions* and *--json* print positions for *--from*.

*cli* --eval _FILE_ [KEY...] [, ARGUMENT...]
	Runs the Lua script in _FILE_, or on standard input for *-*, with these keys and arguments.

*cli* [COMMAND [ARGUMENT...]] [--raw | --no-raw | --hex | --json] [--history _FILE_|off]
	Sends any command as redis-cli does: the one that is given, or one for each line of standard input; the exit status is 1 if
	one has failed, and a failed SELECT, AUTH, HELLO, RESET, MULTI or WATCH stops the input.
	On a terminal it shows a prompt with line editing, Tab completion, *help*, and a history without passwords in
	_~/.duramen_history_, or where DURAMEN_HISTORY says. If the connection is lost, the next node of *--node* takes over; a write
	whose outcome is not known is not sent again.

*status* [--node _HOST:PORT_[,...]] [--wait[=TIME] | --watch[=TIME]] [--details]
	Begins with one line: OK, DEGRADED (writes are taken, but something needs attention) or NO WRITES, why, and what to do.
	Then a row for each node: up or dead since when, ranges led, replicas complete and missing, disk, memory, version, and when
	repair begins. Any living node will do. The exit status is 0 for OK, else 1. *--wait* waits until it is OK, for a minute
	or for TIME, also while no node answers yet. *--watch* shows it again every second, or every TIME, and asks other members
	when its node dies. *--details* shows all figures of the node in place of the rows. NO_COLOR turns colour off.

*top* [--node _HOST:PORT_[,...]] [--interval TIME] [--count N | --once]
	Shows the whole cluster live: the first line of *status*, rates and p99 of each node, moves, the slowest commands, and the
	busiest keys, ranges and clients of the last five seconds. q quits. Without a terminal, with TERM=dumb, *--count* or *--once*
	it prints plain frames, the first after one interval (1s); with *--json* one line for each. NO_COLOR turns colour off.

*member* list, *member* remove NAME, *member* replace NAME
	Lists the members of the cluster; removes one for good, after its data was copied to others; or allows a new node with an
	empty data directory to take the name and place of a dead one. Refused if some range would lose its majority. A removal that
	leaves fewer than three running nodes warns.

*member* replicas N
	Gives each range N replicas. From then on the nodes' *--replicas* does not count.

*leader* transfer NAME [--range N]
	Moves the leadership of all ranges, or of one, to a member. It stays there for ten minutes, or until
	the node that it was taken from restarts. The number of ranges that it prints includes range 0, which holds the list of members.

*move* list, *move* pause [--all], *move* resume, *move* limit RATE [--at-once N]
	Shows the ranges that are being copied from node to node, and the buckets being regrouped; stops that until *resume*; or limits what each node sends in a
	second (50MiB; off; default). Ranges with fewer live replicas than they should have are copied in a pause, too, unless *--all*
	is given.

*route* KEY [--node _HOST:PORT_]
	Shows a key's identifier, range, replicas and leader, and the nodes that a request for it passes, with either *--routing*.

*bucket* create NAME --mode leader|directory|quorum|gossip [--replicas N] [--protocol arrow|ivy|arvy] [--policy _POLICY_] [--tree _TREE_]
	Makes a bucket of a kind. In a _directory_ bucket, a key's lease and value move to the node that uses the key.

*bucket* set NAME [--max-keys N] [--max-bytes _SIZE_] [--eviction _POLICY_]
	Changes the quota of a bucket; 0 is none. At its quota it refuses writes that add to it, or evicts by one of Redis' policies. *create* takes these, too.

*bucket* set NAME --layout auto|spread|together
	With _together_, gathers the bucket's keys into one range, so that any of them go into one transaction; with _spread_, returns
	them to all ranges. With _auto_, the default, the bucket is gathered automatically when a command needs that, up to *--gather-limit*.
	The bucket keeps serving, and *move list* shows the progress. *--together* is short for *--layout together*. *create* takes these, too.

*bucket* list, *bucket* info NAME, *bucket* drop NAME
	Shows buckets; drops one with all it has, unless a client holds the lease on one of its keys.

*own* KEY [--bucket NAME] [--ttl _TIME_] [--wait _TIME_] [--node _HOST:PORT_[,...]] -- _COMMAND_ [_ARG_...]
	Waits for the exclusive lease on a key (60s), and runs a command while holding it, with the lease's epoch in DURAMEN_FENCE, and
	DURAMEN_KEY and DURAMEN_BUCKET. The lease is renewed continuously; it expires *--ttl* (10s) after the last renewal. If it is
	lost, or about to expire, the command gets SIGTERM, then SIGKILL after 5 s or when the lease expires. Signals are passed on. What the command has started is ended with it, unless it ends by itself.
	If a node does not answer, the next one is asked, and then the members that they have named. The exit status is the command's (128 + N if
	signal N ended it; 126 or 127 if it cannot be run), or 1 if the lease was not granted or was lost.

*directory* KEY [--bucket NAME] [--node _HOST:PORT_]
	Shows which node holds the lease on a key, which nodes wait for it, the tree by which requests for it travel, and what has happened lately.

*backup* --out _FILE_ [--key-file _FILE_] [--after _COMMAND_] [--node _HOST:PORT_] [--local | --salvage]
	Copies all data of a running cluster, as of one moment, into one compressed and checksummed file. Any node can be asked.
	The file appears, or is replaced, when all of it is on disk and was checked; until then it is called FILE.partial. \- is
	standard output. To a device or a named pipe the backup is written as it comes. With \--local it is only what this node
	itself has, perhaps old. \--salvage needs no majority, and takes the newest replica of each range from the nodes that answer;
	if a range is gone, it exits with 1, and *restore* needs \--allow-lost-ranges. \--key-file encrypts it; *restore* and *verify* take
	the same flag. \--after runs a shell command once the file is verified, with its path as $1 and in DURAMEN_BACKUP_FILE, for
	\--after-timeout at most; if that fails, so does the backup.

*backup* --dir _DIR_ [--keep _N_] [--retain _TIME_] [--every _TIME_] [--key-file _FILE_] [--after _COMMAND_]
	The same into a new file in DIR, named by the time in UTC. Then all but the newest N good backups of this cluster are
	removed, except those that a restore into the span of \--retain needs; other files stay.
	With \--every it goes on until it is stopped, also after failures. duramen-backup.timer runs it
	hourly, with the settings in /etc/duramen/backup.conf, once it is enabled.

*backup* --continuous --dir _PLACE_ [--keep _N_] [--retain _TIME_] [--every _TIME_]
	Also stores the log every second. PLACE is a directory, or s3://BUCKET/PREFIX with the usual AWS variables.

*backup* --retire
	Tells the cluster that its continuous backup was stopped for good, so that *status* no longer warns of it.

*backup* --make-key _FILE_
	Writes a new key for \--key-file.

*drain* [--node _HOST:PORT_] [--timeout _TIME_] [--kubernetes]
	Waits until the cluster can spare that node, which serves all the while. Stop the node within a minute. In a pod,
	\--kubernetes first removes the member if its StatefulSet was scaled down.

*compact* [--node _HOST:PORT_]
	Gives disk space that removed data has left in that node's store back to the file system. An idle node does it by itself.

*restore* --in _FILE_ --node _HOST:PORT_
	Fills the running, empty cluster of that node from a backup, and compares what is there then. If it is interrupted, the same
	command goes on.

*restore* --in _FILE_ --data _DIR_ [--dry-run]
	Makes a data directory, which must be absent or empty, from a backup (\- is standard input). The restored node is a new cluster.

*restore* --in _PLACE_ [--list | --at _TIME_ | --before _ID_] [--bucket _NAME_ [--as _NAME_ | --replace]]
	With \--data or \--node, restores the state of a time; with \--bucket, only that bucket, while the cluster serves.
	If the backups lack that state, it changes nothing, and names the flag that accepts what they have.
	In a versioned S3 bucket, it also reads deleted backups if it needs them; \--deleted yes or no overrides that.

*import* _FILE_|_DIR_ [--dry-run]
	Loads an RDB file, or an append-only file or directory, of Redis or Valkey into the running cluster (\- is standard input).

*follow* redis[s]://[_USER_:_PASSWORD_@]_HOST_:_PORT_
	Copies a running Redis or Valkey and follows it; the same command resumes. *follow --promote* opens the buckets for writes.

*export* --out _FILE_ [--for redis-7|redis-8|redis-8.0|valkey]
	Writes the data of one moment as an RDB file, and the commands that create its search indexes to _FILE_.indexes.

*verify* _DIR_|_FILE_
	Checks every checksum of a stopped node's data or of a backup (\- is standard input), and compares a node's search indexes with
	their documents. Damage is named on standard error.

*bench*
	Puts load on a server, or on a storage engine in process. *--workload own* reads and writes each key under its lease, and
	*own-incr* counts, in a directory bucket that is made for it; *--locality 90* has nine of ten requests about keys of the node that is asked.
	*jobs* runs a program that reads ten keys and writes two; *trips* does the same by round trips.

*sim*
	Runs the deterministic simulator: nodes over simulated disks, stores, clocks and network, with faults drawn from a seed (*--scenario* says of which kinds, and *--help* lists them);
	*--nodes 1* compares one node with a model. *--campaign* runs seeds on all CPUs until SIGINT or SIGTERM and
	writes those that fail to sim-failures.txt. Exit status 1: a guarantee was broken; 3: no progress after the faults ended. *--scenario chord* simulates the ring of
	*--routing chord* with up to 100,000 nodes that come and go (*--churn*), and tells hops, wrong and late lookups; *--scenario directory* the trees along which a key's lease travels.

*secret* rotate [FILE] [--until STEP] | status
	Changes the secret of all members while they run, to a random one or that of FILE; or shows the fingerprints of what each uses and accepts.

*secret* new FILE | show FILE | combine FILE --use FILE [--new FILE | --old FILE]
	Makes a secret file, shows its fingerprints, or writes one with two secrets, which a node reads at SIGHUP.

*passwd*
	Reads a password and prints its argon2id hash, which _requirepass_ and password files take.

*cert* [--dir DIR] [--host HOST,...] [--name NAME] [--client USER,...] [--days N] [--force]
	Makes a CA, a certificate for a node and one for a client, as NAME.crt and NAME.key in _DIR_ (default tls). A CA that is
	there signs what is asked for. Nothing is replaced without --force, and the CA never.

*config* check|show|list
	check: reports wrong settings. show: prints every setting and where it came from; the output is a valid
	configuration file. list: prints all settings that exist.

*config reload* [--node _HOST:PORT_]
	Makes one node read its certificate, key, CA file and cluster secret again. No connection ends. If a file is wrong, the node
	keeps what it has, and the exit code is 1.

*completion* bash|zsh|fish
	Prints the completions of a shell.

*version*
	Prints the version.

# REACHING A NODE

Every command that talks to a node takes these.

*--node* _HOST:PORT_[,...], DURAMEN_NODE
	RESP or HTTP addresses of nodes (default: this machine's, on the default ports). A port alone is one of this machine, a host
	alone has the default port, and redis://, rediss://, http:// or https:// may stand before it. They are tried in turn; one
	that says nothing for 2 s is passed over.

*--user* NAME, DURAMEN_USERNAME
	logs in as this user

*--password-file* FILE, or the password itself in DURAMEN_PASSWORD
	file whose first line is the password; *bench* has *--password* instead

*--tls*, DURAMEN_USE_TLS=yes
	connects with TLS, and verifies the node's certificate and name; each of the next four implies it

*--ca* FILE, DURAMEN_CA_FILE
	trusts these CAs in place of the system's

*--sni* NAME, DURAMEN_SNI
	expects this name in the certificate, in place of the host of *--node*

*--cert* FILE, DURAMEN_CERT_FILE, *--key* FILE, DURAMEN_KEY_FILE
	a client certificate and its key

# SETTINGS

Each is a flag of *serve*, an environment variable, and a line _name = value_ of the configuration file; a flag wins over
the environment, which wins over the file. Sizes: 64MiB, 1GB, 1048576. Times: 500ms, 10s, 5m, 1h, 1d. Addresses:
host:port, a port of this machine, [::1]:port, off. # and ; begin comments at the start of a line and after a space; a
value may stand in quotes.

; settings: begin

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

*redis-cli*(1), /usr/share/doc/duramen
