#ifndef SERVER_CORE_SERVER_H
#define SERVER_CORE_SERVER_H

#include <netinet/in.h>

#include "base/buffer.h"
#include "base/histogram.h"
#include "base/limit.h"
#include "base/list.h"
#include "base/option.h"
#include "cluster/node/rpc/client_pool.h"
#include "exec/dispatch/op.h"
#include "resp/resp.h"
#include "server/core/auth.h"
#include "server/core/heap.h"
#include "server/core/share.h"
#include "server/loop/io_threads.h"
#include "server/loop/tls.h"
#include "storage/memtable/huge_pages.h"

/* The running server: one struct, nothing global. Owned by the loop's thread. */

struct folder;
struct peers;
struct json_writer;
struct settings;

/* Whether RESP clients take this for a Redis Cluster and look for leaders themselves: those that ask, all, none. */
enum redis_cluster { REDIS_CLUSTER_AUTO, REDIS_CLUSTER_YES, REDIS_CLUSTER_NO };

/* What a system call that the node has no use for gets: an error, the end of the process, or its way. */
enum seccomp_mode { SECCOMP_AUTO, SECCOMP_KILL, SECCOMP_NO };

/* What the operator set (server/config/config.c fills it: flag > environment > file > folder > default). */
struct server_config {
    const char *data;
    char *listen; /* "host:port" or "off" */
    char *http;
    char *tls_listen; /* likewise, or NULL */
    char *tls_http;
    char *sentinel_listen;
    char *unixsocket, *unixsocketperm; /* a path, or NULL; and its mode in octal */
    char *tls_cert, *tls_key, *tls_ca; /* paths; NULL: none */
    bool tls_clients_required;
    bool require_tls;
    char *peer;
    char *advertise_peer, *advertise_resp, *advertise_http; /* "host:port"; NULL: as it is bound */
    char *advertise_tls_resp, *advertise_tls_http, *advertise_sentinel;
    char *join;
    char *name;
    char *zone;
    uint32_t weight; /* in hundredths */
    uint32_t replace_after_s; /* a member dead for so long is replaced by others; 0: never */
    uint32_t
        forget_after_s; /* deletions in buckets without leaders are remembered at least so long */
    uint32_t replicas;
    uint32_t ranges;
    uint64_t memory;
    uint64_t machine_memory; /* of the machine or the container */
    uint64_t log_bytes;
    enum log_io log_io;
    char *io; /* "auto", "uring" or "posix": of the loop */
    uint64_t io_threads; /* UINT64_MAX: by the number of CPUs */
    uint64_t read_phase_us; /* the least work of a read phase; UINT64_MAX: there are none */
    uint32_t cpus; /* that the process may use; at least 1 */
    uint32_t whole_cpus; /* the same, with a quota rounded down; may be 0 */
    char *cluster_secret_file; /* shared by all nodes; needed where --peer is not loopback */
    uint32_t join_timeout_s;
    uint32_t deadline_ms; /* of a request that needs other nodes */
    bool leases; /* answer reads by lease */
    char *routing; /* "map" or "chord" */
    char *password_hash; /* argon2id string, NULL: no authentication */
    char *older_password_hash; /* of what 0.2 read in the same setting; NULL: the same */
    bool rescue; /* `default` is as on a new node, whatever is stored of it */
    uint32_t connections_max;
    uint64_t output_limit; /* of one reply */
    uint64_t client_memory; /* of all connections together */
    char *notify_events; /* letters of classes, until a client sets others; NULL: none */
    uint32_t idle_timeout_s; /* 0: none */
    uint32_t script_timeout_ms;
    uint32_t busy_threshold_ms; /* 0: nobody gets -BUSY */
    uint32_t databases;
    bool begins_spread, follow_clients;
    uint64_t gather_limit;
    uint64_t script_memory;
    uint64_t slowlog_us; /* slower commands are kept; UINT64_MAX: none */
    uint32_t slowlog_max;
    bool debug_command;
    uint32_t redis_cluster; /* enum redis_cluster */
    char *sentinel_names; /* of the services in SENTINEL MASTERS, comma-separated */
    char *redis_version; /* X.Y.Z, as clients and scripts are told */
    char *jobs_dir; /* folder of executables that clients may run as jobs; NULL or empty: none */
    uint32_t jobs_timeout_s; /* of each of them */
    bool scrub, compression;
    lsn_t accept_loss;
    bool accept_older_copy;
    char *allowed_hosts; /* HTTP Host allow-list beside loopback names, comma-separated */
    char *log_level;
    bool log_json;
    char *audit_log; /* a file or "syslog"; NULL: none */
    char *user; /* of the machine, USER[:GROUP]; NULL: the starter */
    uint32_t seccomp; /* enum seccomp_mode */
    bool core_dumps;
    struct settings *settings; /* all of these by their names: server/observe/settings.h */
};

/* The setting of an address is absent, empty or "off". */
static inline bool address_is_off(const char *text)
{
    return text == NULL || text[0] == '\0' || strcmp(text, "off") == 0;
}

/* The node is to listen with TLS, for RESP or for HTTP. */
static inline bool server_config_has_tls(const struct server_config *config)
{
    return !address_is_off(config->tls_listen) || !address_is_off(config->tls_http);
}

/* What INFO and HELLO tell this client that it has reached. */
static inline const char *server_redis_mode(
    const struct server_config *config, const struct op_client *client)
{
    if (client->is_sentinel) return "sentinel";
    return config->redis_cluster == REDIS_CLUSTER_YES ? "cluster" : "standalone";
}

/* Of the output of a client that is given pushes, in bytes; 0: none. It may be over `soft` for so many seconds. */
struct push_limits {
    uint64_t hard, soft, soft_s;
};

/* Of CLIENT TRACKING. An item is a key and a client that has read it. */
struct tracking_stats {
    uint64_t clients, keys, items, prefixes;
};

struct server_counters {
    uint64_t commands;
    uint64_t asked; /* commands of this node's own clients, wherever they run */
    uint64_t connections;
    uint64_t connections_rejected;
    uint64_t net_in;
    uint64_t net_out;
    uint64_t errors; /* error replies */
    uint64_t protocol_errors;
    uint64_t auth_failures;
    uint64_t slow_readers; /* dropped */
    uint64_t http_requests;
    uint64_t reloads, reloads_failed;
};

/* Statistics of one command, kept by server/redis/operations.c; its place in the array is its place in
 * command_table(). `failed` counts error replies of the command itself, `rejected` those of the dispatcher
 * (arity, authentication, no room). */
struct command_stats {
    uint64_t calls;
    uint64_t failed;
    uint64_t rejected;
    uint64_t ns; /* spent in all calls */
    struct histogram *latency_ns; /* allocated at the first call or refusal */
};

/* Counting keys walks the memtables: done at most once a second, for whoever reports. */
enum { ERROR_WORDS_MAX = 32 }; /* more than there are */

/* Of a bucket: commands run here, whoever asked, and errors that clients of this node were answered. */
struct bucket_counters {
    uint64_t reads, writes, errors;
};

struct report_cache {
    uint64_t counted_ns; /* 0: never */
    uint32_t buckets;
    uint32_t replicas; /* of the range that has fewest */
    uint64_t keys[NODE_BUCKETS_MAX];
    uint64_t parts, chores; /* of all buckets' collections */
    uint64_t memory_peak; /* the most that a report has seen */
    uint64_t rated_ns; /* when these were taken: */
    struct server_counters rated;
    struct bucket_counters buckets_rated[NODE_BUCKETS_MAX];
    double commands_per_s, asked_per_s, in_per_s, out_per_s; /* in the second before */
    uint64_t loop_cpu_us; /* that the event loop has run or waited for a core, at rated_ns */
    uint64_t awake_ns, loop_faults; /* node_awake_ns() and the event loop's page faults, at rated_ns */
    double loop_share; /* of a core, averaged over the last seconds */
    struct thread_load {
        uint64_t cpu_ns; /* at rated_ns */
        double busy; /* share of a core in the second before */
    } threads[1 + IO_THREADS_MAX];
    uint32_t unseen_switch; /* regroupings from this layout clock on are new events; 0: none are */
    /* server/observe/layout_advice.c */
    uint16_t measured_bucket, largest_bucket;
    uint64_t measure_at_ns; /* when the next bucket is measured */
    uint64_t largest_bytes;
    uint32_t advised_members;
    uint32_t logged_settings; /* server/observe/ignored.c */
    struct histogram answers_ns; /* in this second, from a delivery of commands to their answers */
};

/* Error replies that begin with the same word. */
struct error_count {
    char word[16];
    uint64_t count;
};

/* Somebody (HTTP) waits for a ticket: on_ready runs from the loop when it waits no more. Embedded. */
struct ticket_waiter {
    ticket_t ticket;
    void (*on_ready)(struct ticket_waiter *waiter, enum ticket_state state);
    struct list_link link; /* in server.waiters; list_remove() ends the wait */
};

struct http_stats {
    uint32_t connections; /* open */
    uint64_t accepted;
    uint64_t rejected; /* at a limit */
    uint64_t refused; /* malformed requests */
    uint64_t timed_out;
    uint64_t answers[6]; /* by hundreds of the status: answers[2] is 2xx */
    bool backup_running;
    struct histogram latency_ns; /* head to answer */
};

/* CLIENT PAUSE: server/redis/command_pause.c. */
struct client_pause {
    uint64_t until_ns; /* in the past: there is no pause */
    bool all; /* else only writes are paused */
    struct list clients; /* that wait for its end */
};

/* SAVE and BGSAVE. */
struct saves {
    uint64_t count;
    int64_t last_s; /* may be the coming second */
    lsn_t applied; /* at the last one */
};

/* The steps of server/shutdown.c, in their order. A time is 0 until its step has begun. */
struct shutdown {
    bool leaving; /* the cluster has removed this member */
    bool deletes_data; /* it leaves for a scale-down, and may come back as a new member */
    bool joins_again; /* node_is_dropped(): the process goes on afterwards */
    uint64_t hand_over_by_ns; /* the node transfers its leaderships until then */
    uint64_t handed_over_ns; /* since when it leads nothing */
    bool stopping; /* it accepts no connection, and closes those that have all their replies */
    uint64_t rest_by_ns; /* clients may finish their pipelines and transactions until then */
    uint64_t stop_by_ns; /* all connections are closed then */
    uint64_t left_ns; /* when a leaving member told the others */
    uint64_t exit_by_ns; /* by node_running_ns(): the process exits then, whatever is still open */
};

struct server {
    struct server_config config;
    struct io io;
    enum log_io wal_mode; /* in use: what config.log_io has chosen */
    struct node *node;
    struct op_host op;
    struct loop *loop;
    struct {
        void (*poll)(void *server);
        uint32_t count;
        bool has_news;
    } peer_streams; /* server/peer_streams.h */
    size_t closing_sessions; /* closed by the node, but not yet by the loop or an I/O thread */
    struct list sessions; /* all, newest first; of these: */
    struct list held; /* with replies that wait for a ticket */
    struct list dirty; /* with something for the end of the turn: output, or to be closed */
    struct list paused; /* to be tried again */
    struct list readers; /* paused until the next read phase: server/redis/readers.h */
    struct list batch; /* their input runs before this turn ends: server/redis/batch.h */
    struct list strangers; /* have not given the password; newest first */
    struct list visited; /* by sessions_tick(), the next one first */
    uint64_t next_session_id;
    struct client_pool pool; /* the memory of all clients, and its shares */
    bool paces_input; /* sessions_pace_input() */
    uint64_t http_bytes; /* in the bounded buffers of HTTP connections */
    uint64_t stranger_bytes; /* the same of those that have not given the password yet */
    struct resp_limits limits[2]; /* before and after authentication */
    struct push_limits push_limits;
    struct client_pause pause;
    struct saves saves;
    struct tracking *tracking; /* server/redis/tracking.c's; NULL: no client is tracked */
    struct tracking_stats tracking_stats;
    int64_t tracking_keys_max; /* 0: only memory limits them */
    uint64_t now_ns; /* monotonic, taken once a turn */
    uint64_t active_session; /* id of the last one that sent something */
    uint64_t other_active_ns; /* when the active session last changed */
    uint64_t modest_until_ns; /* until then clients who ask for little count as at work */
    uint64_t modest_runs; /* how often such a client has run commands */
    uint64_t rest_ends_ns; /* of the first connection that rests; 0: none does */
    struct list waiters; /* for tickets, newest first */
    struct peers *peers; /* server/peer.c's */
    struct secret_state *secret; /* server/security/secret.c's; NULL: the nodes share none */
    struct server_counters counters;
    struct bucket_counters buckets[NODE_BUCKETS_MAX];
    uint64_t started_ns;
    int64_t started_wall_ms;
    int listen_fd, http_fd, signal_fd;
    int sentinel_fd, unix_fd; /* -1: none; a Sentinel port with TLS is in `tls` */
    char sentinel_text[80];
    char resp_text[80], http_text[80], peer_text[80]; /* "host:port" as served, "off" */
    char peer_ips[256]; /* of the host in peer_text, each between spaces; empty without a peer port */
    struct http *http; /* server/http/http.c's */
    struct http_stats http_stats;
    struct server_tls *tls; /* server/core/tls.h; NULL: no port has TLS */
    bool (*reload)(struct server *server, struct buffer *said); /* server_reload(), for the doors */
    uint32_t handshakes_max; /* at once */
    uint32_t http_connections_max; /* as descriptors allow */
    uint32_t connections_spare; /* likewise: so many clients that wait for keys are not counted */
    struct auth *auth; /* server/core/auth.c's */
    struct audit *audit; /* server/security/audit.c's; NULL: off */
    struct list audit_changes; /* that wait for their answers: server/security/audit_commands.c */
    struct user *rescuer; /* server/security/login.c's: `default` under config.rescue; else NULL */
    uint64_t warn_ns; /* likewise: no warning before then */
    const char
        *exposed; /* the flag of an address that others reach, and only the users guard; or NULL */
    const char *exposed_address;
    bool user_deleted; /* since the last turn's end: its requests over HTTP are to end */
    struct report_cache report;
    struct verdict_watch *verdict; /* server/observe/verdict.c's; NULL: it has not looked yet */
    struct timeline *timeline; /* server/observe/timeline.h; NULL: none yet */
    void (*put_replicas)(const struct op_client *client, struct buffer *out); /* into an INFO */
    struct command_stats *command_stats; /* one per entry of command_table(); NULL: not kept */
    struct error_count error_counts[ERROR_WORDS_MAX];
    struct list slowlog; /* newest first */
    uint64_t slowlog_next_id;
    struct list monitors; /* sessions that are shown all commands */
    void (*monitor_given)(void *ctx, const struct call *call); /* op.given for them, if any */
    struct activity *activity; /* server/observe/activity.h; NULL: nobody has asked lately */
    int64_t latency_threshold_ms; /* 0: LATENCY notes nothing */
    uint64_t run_id[3]; /* random, shown by INFO */
    uint32_t io_threads; /* as the setting and the limit of open files allow */
    bool tick_skipped; /* the last tick came after a stall, and did nothing */
    bool is_buffering; /* the last turn has left its frames and WAL records to this one */
    uint32_t tick_ms; /* the present period of the loop's tick */
    uint64_t round_ns, second_ns; /* when the periodic work of each kind is due */
    struct huge_heap heap;
    struct heap_trimmer trimmer;
    /* when a client last sent something, a ticket was done, or the loop was woken */
    uint64_t busy_ns;
    struct {
        bool is_served; /* a command runs, and the loop has had a nested pass */
        bool refuses; /* a command has run for longer than busy-reply-threshold */
        uint32_t turn; /* the last long command ended in this turn */
    } long_command; /* server/busy.c */
    /* The domain of an advertise-resp that is too long for a member's record; or "". */
    char client_domain[OPTION_LONG_ADDRESS_SIZE];
    struct shutdown shutdown;
    uint64_t peers_hash; /* of what the folder's file `peers` has */
    struct wal_ends *wal_ends;
    struct table_file *table_file;
    bool format_waits; /* the folder could not be made one of the present format */
    struct folder *folder;
};

/* The monotonic time of this very moment; server->now_ns is that of the turn. */
static inline uint64_t server_clock_ns(const struct server *server)
{
    return server->io.clock.monotonic_ns(server->io.clock.ctx);
}

/* Registers a waiter; if its ticket does not wait (any more), on_ready runs before this returns. */
void server_wait(struct server *server, struct ticket_waiter *waiter);
/* Some ticket is done, or came to nothing. */
void server_run_waiters(struct server *server);

/* Divides client-memory anew. Call it at the start, and when a limit's setting has changed. */
void clients_share_memory(struct server *server);
/* Call at each tick: frees heap, and tells the pool what the container can afford. */
void clients_watch_memory(struct server *server);
/* CLIENT_LITTLE, or less if thousands of clients with that much would exceed the budget. */
uint32_t clients_allowance(const struct server *server);
/* All clients together use more memory than --client-memory allows. */
bool clients_over_budget(const struct server *server);
/* The op_door.greedy() of both front ends: clients are over their budget, and this one holds more than a little. */
static inline bool client_over_budget(const struct op_client *client, uint64_t held)
{
    return clients_over_budget(client->host->ctx) && held > clients_allowance(client->host->ctx);
}
/* They use less than a quarter of it: a buffer may grow that nobody needs, and that may stay for long. */
bool clients_have_plenty(const struct server *server);

/* What an unauthenticated client needs for a login. */
enum { STRANGER_LITTLE = 4 << 10 };

/* No further client of RESP is let in. */
bool clients_are_full(const struct server *server);

/* A client for which `waiting` bytes are kept may be pushed `more`; `stuck`: it has not taken what it was last sent. */
bool clients_may_push(const struct server *server, uint64_t waiting, size_t more, bool stuck);

/* server/observe/report.c: what INFO, /metrics and /status are made of. */
enum err report_metrics(struct server *server, struct buffer *out) MUST_CHECK;
enum err report_status(struct server *server, struct buffer *out) MUST_CHECK;
/* Writes the members of /status into an open object. */
void report_status_members(struct server *server, struct json_writer *json);
/* Writes a member's name, or "#NUMBER" if this node does not know the name. */
void report_node_name(
    struct json_writer *json, const char *field, const struct node *node, uint16_t number);
/* Why /health/ready says no; NULL: ready. */
const char *report_unready(struct server *server, bool for_writes);
/* In bytes, but for the keys that this node has. */
struct memory_report {
    uint64_t used, peak, resident;
    uint64_t clients; /* of `used`; the rest is in memtables */
    uint64_t keys;
};
struct memory_report report_memory(struct server *server);
/* Converts a monotonic time to seconds since 1970; one before the start counts as the start. */
int64_t report_wall_s(const struct server *server, uint64_t at_ns);
/* When the last checkpoint or save ended, in seconds since 1970; as in Redis the start, if there was none. */
int64_t report_saved_s(struct server *server);
/* Once a second: takes the rates that INFO shows. */
void report_tick(struct server *server);
/* server/observe/report_timeline.c: adds the present state of the cluster to the timeline, once a second. */
void report_note_timeline(struct server *server);
/* Appends the JSON of /history: the samples and events after `since_ms` of the wall clock. */
enum err report_timeline(struct server *server, int64_t since_ms, struct buffer *out) MUST_CHECK;
/* server/observe/buckets.c. A command ran in the bucket; a client of this node was answered with an error. */
void buckets_ran(struct server *server, uint16_t bucket, bool writes);
void buckets_failed(struct server *server, uint16_t bucket);
/* Appends what is to be told of a bucket beside its name and kind, as members of a JSON object. */
void report_bucket(struct server *server, uint16_t bucket, struct json_writer *json);
/* The sections that are named, also as "default", "all" or "everything", each once; without names the default ones.
 * What is said of maxmemory is about the client's bucket. ERR_AGAIN: the call, an INFO, is to be run again. */
enum err report_info(struct server *server, struct call *call, struct buffer *out) MUST_CHECK;

bool server_is_loopback(const struct sockaddr *address);
/* Whom a limit by address counts as one: an IPv4 address, or a hash of an IPv6 network (/64). */
uint32_t server_source(const struct sockaddr_storage *peer);
/* "host:port", as clients know themselves. */
void server_describe_address(const struct sockaddr_storage *address, char *text, size_t size);

#endif
