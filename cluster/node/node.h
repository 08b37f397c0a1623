#ifndef CLUSTER_NODE_NODE_H
#define CLUSTER_NODE_NODE_H

#include "base/buffer.h"
#include "base/io.h"
#include "base/list.h"
#include "base/registry.h"
#include "base/start_history.h"
#include "base/table.h"
#include "cluster/map/bucket_record.h"
#include "cluster/map/move_settings.h"
#include "cluster/map/release.h"
#include "cluster/replica/types.h"
#include "storage/engine.h"

/* The driver of a node: propose -> log -> replicate -> commit -> apply, written once. Every range is a Raft group
 * (cluster/raft); range 0 is the meta group, whose data is the table of members and buckets. A cluster of one is the
 * same path with a majority of one.
 *
 * A command is evaluated by the leader of its range when it arrives, over the pending view: committed state plus the
 * effects of entries that are proposed but not yet committed. Its effects go into one entry. Its reply is
 * written at once but held back until a ticket is done: the entry, and every entry it may have read from, is
 * committed; a reply that wrote nothing waits until a majority has confirmed that this node still led when it was
 * evaluated (thesis 6.4), so it is never stale.
 *
 * Any node takes any request: node_request_start() finds the leader, waits for one to be elected, and gives the
 * reply, or says that the outcome is not known, or that the request certainly was not applied, within the deadline.
 *
 * All calls belong to the node's one thread. */

struct node;
struct node_execution;
struct stay; /* cluster/node/request_internal.h */
struct join_peer; /* cluster/node/join.h */

/* Returns the outcome of a ticket, however long ago that was. */
enum ticket_state node_ticket(const struct node *node, ticket_t ticket);

enum { NODE_TEXT_MAX = 80, NODE_MEMBERS_MAX = 1024, NODE_DEADLINE_MS = 2000 };

/* Bytes of a request to another node. */
enum { NODE_REQUEST_MAX = 40 << 20 };

enum { NODE_BUCKET_NAME_MAX = 64 }; /* bytes */

/* Of the keys in NUMBERS_BUCKET, the one with the range's generation. */
#define NUMBERS_GENERATION_KEY "generation"

/* It has parts or chores: each key begins with its hash slot, big-endian. The bucket of clients that they belong to is
 * its number modulo NODE_BUCKETS_MAX. */
static inline bool node_is_of_collections(uint16_t bucket)
{
    uint32_t first = bucket - bucket % (uint32_t)NODE_BUCKETS_MAX;
    return first == NODE_PART_BUCKETS || first == NODE_CHORE_BUCKETS;
}

/* A client bucket's keys, parts or chores, live or staged. */
static inline bool node_is_regrouped(uint16_t bucket)
{
    uint16_t live = bucket >= NODE_STAGED ? bucket - NODE_STAGED : bucket;
    return live < NODE_BUCKETS_MAX || node_is_of_collections(live);
}

struct node_config {
    const struct io *io;
    const struct kv_ops *kv;
    const char *kv_folder;
    const char *name; /* NULL: made up at creation */
    uint8_t cluster_id[16];
    uint8_t store_id[16]; /* of this node alone: what its log and store carry */
    uint16_t number; /* of this node in the cluster, never reused; 1 for who starts one */
    struct start_history starts; /* of this folder, this one included */
    const char *peer, *resp, *http, *zone; /* as others reach it; may be NULL when alone */
    const char *tls_resp, *tls_http; /* NULL: none */
    uint16_t weight; /* its share of copies and leads, in hundredths; 0: 100 */
    uint32_t replace_after_s; /* a member dead for so long is replaced by others; 0: never */
    uint32_t replicas; /* wanted per range; 3 */
    uint32_t ranges;
    uint32_t bucket_numbers; /* for named buckets; 0: all there are. Fewer are for tests */
    const struct release *release; /* NULL: this program's. Others are for tests */
    uint16_t level; /* of the cluster that this node has just joined; 0: not known */
    size_t memory;
    uint64_t machine_memory; /* as in engine_config */
    uint64_t log_bytes_max;
    uint64_t slot_size;
    uint64_t map_size;
    uint32_t chunk_puts;
    lsn_t accept_loss;
    bool create; /* a new folder: nothing was ever served from it */
    bool joined; /* with create: member of a cluster that exists (join.h), not its founder */
    bool background;
    bool scrub;
    const struct range_checker *checker; /* as in engine_config */
    bool leases; /* answer reads by lease */
    bool chord; /* asks its way to a range's leader, instead of listening to all leaders */
    /* Where others were when last heard of, until the member table says; may be NULL. */
    const struct join_peer *peers;
    uint32_t peer_count;
    /* Addresses where members may be if they are not there any more; up to 16, NULL-terminated; may be NULL. */
    const char *const *hints;
    uint32_t deadline_ms; /* 0: NODE_DEADLINE_MS */
    void *ctx;
    /* Some ticket is not WAITING any more. From node_poll(), node_turn_end() and node_tick(). */
    void (*on_tickets)(void *ctx);
    /* Evaluates a request that came by node_request_start(), here or elsewhere; this node leads its
     * range. False: no room now; it is asked again later. */
    bool (*execute)(void *ctx, struct node_execution *execution);
    /* The time of a record has come in a range that this node serves. It is told again and again until the record is
     * written with a later one, or none. */
    void (*due)(void *ctx, uint16_t range, uint16_t bucket, struct bytes key);
    /* The open transaction removes a key of clients that has expired. May be NULL. */
    void (*expired)(void *ctx, uint16_t bucket, struct bytes key);
    /* Another member has said something with node_tell(). May be NULL, like the three below. */
    void (*told)(void *ctx, uint16_t from, struct bytes message);
    /* Before the end of each turn: what is written now still goes with it. */
    void (*ending)(void *ctx);
    /* The voters of a range that this node leads take over from others, who are asked as well. May they stop? It is
     * asked again and again until this says true. */
    bool (*settled)(void *ctx, uint16_t range);
    /* For a backup with this id, of a range that this node leads: it has the records of all keys without a leader that
     * were acknowledged before this was first asked. Asked again and again, as settled(). NULL: there are no such keys.
     */
    bool (*gathered)(void *ctx, uint16_t range, uint64_t backup);
    /* Converts a record of the local range for a backup, on any thread: backup_part_config.record. May be NULL. */
    enum err (*export_record)(struct bytes key, struct bytes stored, struct buffer *out);
    /* Before the cluster's level rises (node_level()): whatever is written here from now on may be of that level, so
     * the folder says durably that older programs cannot read it. False: not now; it is asked again. Called again for a
     * level that the folder has already. NULL: folders say nothing of it. */
    bool (*prepare)(void *ctx, uint16_t level);
    /* From any thread: node_poll() has something to do. */
    void (*wake)(void *ctx);
};

/* Which request it is, of those that run once however often they are sent: cluster/node/receipt.c. */
struct node_receipt {
    uint64_t id;
    uint32_t start; /* of the origin's folder */
    uint16_t origin;
    uint16_t number; /* 0: it is not one of those */
};

/* A request that is evaluated here for some node (perhaps this one). */
struct node_execution {
    uint16_t range;
    uint16_t origin; /* where it started; 0: here */
    uint64_t id; /* among the requests of its origin; all attempts have the same */
    bool again; /* it has awaited something */
    bool copy; /* this node need not lead the range: node_request has it */
    uint64_t came_ns; /* by the monotonic clock */
    bool late; /* its time is nearly over: it is to be answered now */
    struct bytes body; /* what node_request_start() got */
    uint32_t
        generation; /* as of which the numbers of buckets in `body` were looked up: node_bucket_state() */
    uint32_t layouts; /* node_layout_clock() by which its origin chose the range */
    /* May be set by an evaluation that returns false: the request ends as NODE_MOVED. So does one that is late and
     * awaits NODE_AWAITS_OPENING. */
    bool moved;
    struct node_receipt receipt;
    bool resent; /* an earlier attempt may have been evaluated, without leaving a receipt */
    bool remembered; /* the node's: its receipt is written */
    bool may_stay; /* node_stay() may be called, unless: */
    bool over; /* it has stayed, and is to say now that there is nothing */
    bool stays; /* the node's: that was called */
    struct stay *stay; /* the node's; not NULL: it is in its queues already */
    struct buffer *reply; /* to be filled */
    ticket_t ticket; /* to be set: what the reply waits for */
    uint64_t
        awaits; /* may be set when it cannot be answered yet: it comes again after node_wake(), or when it is late */
};

/* ERR_CORRUPT with a report: damaged; a member of a larger cluster may be rebuilt by its peers.
 * ERR_UNSUPPORTED: this program is too old for the cluster; the report says which to install. */
enum err node_open(const struct node_config *config, struct engine_report *report,
    struct node **node_out) MUST_CHECK;
/* With `checkpoint` everything is in the bottom store afterwards: the next start replays nothing. */
void node_close(struct node *node, bool checkpoint);

/* Milliseconds since 1970 as this node sees it, for expiry: base/hybrid_clock.h, fixed within a loop turn. It is never
 * behind the time of an entry that is applied here, so it does not go back when leaders change or a node restarts. */
int64_t node_now_ms(const struct node *node);
/* What is proposed from now on has at least this time: so have all who take it in, and whoever leads next. */
void node_hear_time(struct node *node, int64_t time_ms);
/* Takes the time anew; once at the start of a loop turn. */
void node_turn_begin(struct node *node);
/* Sends off what was proposed in this turn, to the log and to the peers; lets go of the read snapshot. */
void node_turn_end(struct node *node, bool alone);
/* The same, but frames and WAL records stay in their buffers. Another turn must follow at once. */
void node_turn_end_buffered(struct node *node);
/* Takes in what log, checkpoint and network have. */
enum err node_poll(struct node *node) MUST_CHECK;
/* ERR_PERMISSION from node_poll(): the cluster does not want this process. One sentence says why. */
const char *node_refusal(const struct node *node);
/* Periodic, every 10 to 20 ms unless node_may_sleep(): elections, heartbeats, expiry, deadlines, membership. */
void node_tick(struct node *node);
/* Once nothing is under way, the log notes that what was acknowledged is durable, so
 * that damage to the very last batch cannot pass for an unfinished write. */
void node_idle(struct node *node);
/* The node is alone, and node_tick() has nothing to do in the next `duration_ms`, unless an event comes. */
bool node_may_sleep(struct node *node, uint32_t duration_ms);

/* ---- who serves what ---- */

/* The cluster has one member, this one: commands may touch several ranges at once. */
bool node_alone(const struct node *node);
/* The last other member has been removed, and is leaving the Raft groups. True for at most --deadline-ms. */
bool node_is_soon_alone(const struct node *node);
enum { NODE_ALL_RANGES = 0xffff }; /* in the place of a range, for such a command */
/* Identifies which keys of the bucket one command may use together. Work that spans turns starts over if it changes. */
uint32_t node_bucket_layout(const struct node *node, uint16_t bucket);
/* Advances with each step of a regrouping, of any bucket (cluster/node/regroup.h). */
uint32_t node_layout_clock(const struct node *node);
/* That clock when the bucket's keys last changed their ranges; 0: never. NODE_ALL_BUCKETS: those of any bucket. */
enum { NODE_ALL_BUCKETS = 0xffff };
uint32_t node_bucket_switched(const struct node *node, uint16_t bucket);
/* Converts the number of a bucket, visible or hidden, to the one that effects and the store have in this range; or the
 * other way round. All other functions of the node take and give the former. */
uint16_t node_stored_bucket(const struct node *node, uint16_t range, uint16_t bucket);
/* This node leads the range and may evaluate requests for it now. */
bool node_serves(const struct node *node, uint16_t range);
/* Of the range's replica here; 0: there is none. */
uint64_t node_term(const struct node *node, uint16_t range);
/* This node has the range's data, maybe behind: for reads that may be stale. */
bool node_has(const struct node *node, uint16_t range);
/* And it can tell what of that is in the bucket: not while the range has keys of newer ones than it has heard of,
 * nor while replica and table disagree about the bucket's layout. */
bool node_has_bucket(struct node *node, uint16_t range, uint16_t bucket);
/* The hash slot of a key: its own, that of its bucket if that is together, or what a part or chore begins with. And the
 * range which has that. */
enum { NODE_SPREAD = 0xfffe }; /* in the place of a bucket that cannot be together */
uint16_t node_slot_of(const struct node *node, uint16_t bucket, struct bytes key);
uint16_t node_range_of(const struct node *node, uint16_t bucket, struct bytes key);
/* Another member that leads the range and that this node can reach now: who is able to may ask it directly. 0: there is
 * none, and a request is best given to this node, which leads the range, or waits for a leader. */
uint16_t node_leader_elsewhere(struct node *node, uint16_t range);

/* What a reply waits for that wrote nothing: that this node led the range at this moment; with NODE_PENDING, that what
 * is proposed now is committed; and if it calls keys gone because they have expired, that this is so for the next
 * leader, too. 0: nothing (group of one, valid lease; NODE_ALL_RANGES on a node that is not alone). */
enum node_view { NODE_COMMITTED, NODE_PENDING };
ticket_t node_read_ticket(struct node *node, uint16_t range, enum node_view view);

/* ---- requests for any node's ranges ---- */

enum node_outcome {
    NODE_REPLIED,
    NODE_UNKNOWN, /* it may or may not have been applied */
    NODE_UNAVAILABLE, /* certainly not applied: no leader could be reached within the deadline */
    NODE_MOVED, /* not applied: a bucket's layout has changed, or is about to; the owner may route it anew */
};

/* Embedded by its owner, who leaves it alone until done() ran or it is cancelled. */
struct node_request {
    void (*done)(struct node_request *request, enum node_outcome outcome, struct bytes reply);
    void *ctx;
    bool read_only; /* set by the owner: it may be evaluated twice */
    /* Set by the owner of a write whose evaluation calls node_remember(): it is sent again when its outcome is not
     * known, until the deadline, and runs once. Not below LEVEL_PROGRAMS. */
    bool once;
    /* Set by the owner of one that may stay at the leader (node_stay()), not below LEVEL_PROGRAMS: called once, when it
     * does; `body` is what the evaluation has made of it. From then on it has no deadline until node_request_end(), and
     * is sent again for as long as it takes. It cancels no request. A write is
     * not started without a number for its receipt: ERR_FULL. */
    void (*stays)(struct node_request *request);
    bool admin; /* the node's own kind */
    /* Set by the owner: so many generations of numbers have begun since those of buckets in the body were looked up. */
    uint32_t generations_old;
    uint32_t
        layouts_old; /* likewise: how far node_layout_clock() has advanced since the range was chosen */
    struct bytes sent; /* the body, during done() */
    bool copy; /* it is evaluated here, if this node has a copy and a vote, whoever leads */
    /* the node's */
    struct list_link link;
    struct table_link by_id;
    uint64_t id;
    uint64_t deadline_ns;
    uint64_t passed_ns; /* another leader than the one asked is known, since */
    uint32_t generation; /* of the numbers in the body */
    uint32_t layouts; /* node_layout_clock() when the range was chosen */
    bool
        moved; /* the leader has said so; `layouts` is its clock, which this node is to reach first */
    uint16_t range, sent_to;
    uint16_t receipt; /* its number; 0: it has none */
    uint16_t attempt; /* 0: it has certainly not run, unless where it is now */
    uint8_t state;
    bool has_stayed, rests, over;
    uint64_t sent_ns;
    struct buffer body;
};
/* Copies `body` (at most NODE_REQUEST_MAX bytes). done() comes later, never from within, in order for requests of the
 * same range that were started in order and wait for no election or member table. ERR_TOO_LARGE, ERR_NOMEM. */
enum err node_request_start(
    struct node *node, struct node_request *request, uint16_t range, struct bytes body) MUST_CHECK;
/* The same without a copy: takes the memory of `body`, which is empty afterwards, unless there is an error. */
enum err node_request_adopt(struct node *node, struct node_request *request, uint16_t range,
    struct buffer *body) MUST_CHECK;
void node_request_cancel(struct node *node, struct node_request *request);
/* In the transaction that has the effects of a request, last before the commit, when the reply is whole: from then on
 * whoever leads answers the same request with that reply, and does not evaluate it. Nothing for a request that is not
 * `once`, or has no effects. */
void node_remember(struct node *node, struct node_execution *execution);
/* Executions that await this are tried again, in the order they came. */
void node_wake(struct node *node, uint64_t awaits);
/* There are such, woken or not. */
bool node_awaited(const struct node *node, uint64_t awaits);

/* ---- requests that stay at the leader until a key is written ---- */

struct node_stay_terms {
    uint16_t bucket;
    const struct bytes *keys; /* of the request's range, except on a single node */
    uint32_t key_count;
    uint8_t type; /* that a key has when it is worth another evaluation; */
    bool notices_loss; /* or any change is, also one that leaves no such key */
    struct bytes
        group; /* if there is nothing for one of it, there is nothing for the others; empty: none */
    uint64_t variant; /* what `group` says holds only among requests where this is equal */
    int64_t retry_ms; /* it is evaluated again after this time, whatever is written; 0: never */
    uint64_t arrival; /* those of one key are evaluated in the order of this */
    struct bytes reply_key; /* in ONCE_BUCKET: a write of this key wakes it too; empty: none */
};
/* Last in an evaluation that returns true, and has found nothing: the request is not answered, but evaluated again
 * behind each transaction that writes one of the keys. The first time `reply` is its body from now on, and its origin
 * is told when `ticket` is done; later both are ignored, as are all terms but `retry_ms`. ERR_NOMEM. */
enum err node_stay(struct node *node, struct node_execution *execution,
    const struct node_stay_terms *terms) MUST_CHECK;
/* Evaluates those whose keys were written, as far as there is room and the turn has time. The node does so around
 * requests; who runs a command by other ways does so before. No done() is called from within. */
void node_serve_stays(struct node *node);
bool node_key_is_awaited(const struct node *node, uint16_t bucket, struct bytes key);
/* Some request waits for a key that the open transaction writes, in its effects from `first` on. */
bool node_txn_wakes(const struct node *node, size_t first);
/* As node_serve_stays(), during an evaluation that has just committed a transaction with its receipt. True: the
 * evaluation may go on with another transaction, and must return true. False: it is to end with the reply so far. */
bool node_serve_stays_within(struct node *node, struct node_execution *execution);
/* Of a request that has stayed: it is evaluated as `over`, unless it has been answered meanwhile; done() comes within
 * the deadline. */
void node_request_end(struct node *node, struct node_request *request);
/* What stays here, for all members. */
struct node_stay_stats {
    uint64_t requests, queues;
    int64_t keys, keys_of_loss; /* that are waited for; by requests that notice their loss */
};
void node_stay_stats(const struct node *node, struct node_stay_stats *out);

/* ---- the cluster as this node knows it ---- */

/* What is wrong with a member. */
enum {
    NODE_DAMAGED = 1, /* stored data fails its checksum */
    NODE_WAS_DAMAGED = 2, /* some did, since it started */
    NODE_STALLED = 4, /* a write of its log has waited for longer than a request does */
    NODE_TLS_UNTIMELY = 8, /* shifted left by an enum tls_part: that part is not valid now */
    NODE_BROKEN = 64, /* the scrub has found a broken collection */
    NODE_SATURATED = 128, /* its event loop needs most of a core */
    NODE_BEHIND = 256, /* engine_is_behind() */
    NODE_CROSSSLOT = 1 << 16, /* times a bucket's id plus 1: it refuses commands of that bucket */
};
enum { NODE_TLS_PARTS = 3 };

/* How a member is doing, in its own words, of about the last second. All zero: it has not said yet. */
struct node_load {
    uint64_t disk_free, disk_total; /* bytes, of the file system that has its data */
    uint64_t store_bytes; /* of the bottom store, in use */
    uint64_t memory_bytes; /* resident; 0: its version does not say */
    uint32_t troubles; /* NODE_DAMAGED, ... */
    uint32_t commands_per_second; /* of its own clients, wherever they run */
    /* From a command's arrival to its last byte's departure, in microseconds; the commands of one delivery are one. */
    uint32_t p50_us, p99_us;
    uint32_t jobs; /* that wait there to be run */
    uint64_t hints; /* records of buckets of mode gossip that other replicas have not confirmed */
    uint32_t tls_expires_s[NODE_TLS_PARTS]; /* Unix time, by enum tls_part; 0: none */
};

/* What a member's clients do in a bucket, each second; without those of other members. */
enum { NODE_BUSY_MAX = 16 };
struct node_busy {
    uint16_t bucket;
    uint32_t reads, writes, errors;
};

enum node_state { NODE_STATE_ALIVE, NODE_STATE_SUSPECT, NODE_STATE_DEAD, NODE_STATE_LEFT };
struct node_member {
    uint16_t number;
    enum node_state state;
    uint16_t weight; /* in hundredths */
    uint64_t starts; /* of its folder, as far as the table knows */
    struct release program; /* all zero: it does not say */
    char name[64];
    char peer[NODE_TEXT_MAX], resp[NODE_TEXT_MAX], http[NODE_TEXT_MAX], zone[64];
    char tls_resp[NODE_TEXT_MAX], tls_http[NODE_TEXT_MAX]; /* "": none */
    struct node_load load; /* all zero: nothing was heard of that lately */
};
/* Returns how many there are; fills at most `max`. */
uint32_t node_members(const struct node *node, struct node_member *out, uint32_t max);
/* How many nodes have ever joined, as far as this one knows. */
uint16_t node_joined(const struct node *node);
/* How a member is doing, as this node sees it; *load_out is all zero if nothing was heard of that lately. */
enum node_state node_member_state(
    const struct node *node, uint16_t number, struct node_load *load_out);
/* Tells this node how it is doing, about once a second; it tells the others. */
void node_set_load(struct node *node, const struct node_load *load);
/* The same of up to NODE_BUSY_MAX buckets, those that its clients use most. */
void node_set_busy(struct node *node, const struct node_busy *buckets, uint32_t count);
/* What the clients of all members do in a bucket, as far as these have told. */
struct node_busy node_busy(const struct node *node, uint16_t bucket);
/* Sum of node_load.hints, of all members that live. */
uint64_t node_hints(const struct node *node);
const char *node_member_name(const struct node *node, uint16_t number); /* NULL: unknown */
/* Where a member takes RESP clients and peers, "host:port" or "off"; the texts live until the node's next turn. False:
 * there is no such member. `tls`: for clients with TLS. */
bool node_member_addresses(const struct node *node, uint16_t number, bool tls,
    const char **resp_out, const char **peer_out);
/* The protocol that the cluster speaks. What is sent or stored in another way than by programs of an earlier protocol
 * waits for it. It never falls, and may rise a moment later here than elsewhere. */
uint16_t node_level(const struct node *node);
/* False after a start, until a member without a replica of range 0 has got a copy of it: node_level() is the lowest. */
bool node_knows_level(const struct node *node);
/* Bytes of the longest key that clients may use at this level. */
size_t node_key_max(const struct node *node);
/* A request was of a kind that only newer programs know. */
void node_unknown(struct node *node, const struct node_execution *execution, uint32_t kind);
/* Levels from which on there is something. */
enum {
    LEVEL_NUMBERS = 2, /* numbers of buckets are given out again */
    LEVEL_RESTORE = 2, /* into a running cluster, compared and with the time */
    LEVEL_CLEAR = 2, /* FLUSHDB of a bucket without leaders */
    LEVEL_GROWTH = 2, /* bodies of all messages may grow at their end */
    LEVEL_STOPPING = 2, /* a node that stops says so */
    LEVEL_VERSIONED = 3, /* versioned commands are forwarded as any other */
    LEVEL_COLLECTIONS = 4, /* values of other types than string */
    LEVEL_PROGRAMS =
        4, /* scripts, waiting for keys, messages, changes; writes that are sent again */
    LEVEL_USERS = 5, /* users with rights; quotas of buckets */
    LEVEL_REPLY_NOTES =
        6, /* a forwarded reply names derived keys, and marks a script's own error */
    LEVEL_USAGE = 6, /* quotas count stored replies, and not deleted collections */
    LEVEL_USER_IDS = 6, /* a new user has an id that no earlier user of that name had */
    LEVEL_DATABASE_RULES = 6, /* ACL rules may have db=, resetdbs and the categories of modules */
    LEVEL_ANY_NODE = 6, /* cursors of scans, INFO keyspace and MONITOR cover all nodes */
    LEVEL_REGROUP = 6, /* buckets with keys are gathered and spread */
    LEVEL_HOLDS = 6, /* nodes hold back writes while a replica catches up */
    /* sorted sets may have stale members; a leader may extend the deadline of an RPC */
    LEVEL_BULK = 6,
    LEVEL_LOG_BACKUP = 6, /* nodes make cuts, give out their logs, and restore single buckets */
    LEVEL_MIGRATION = 6, /* buckets are locked for a migration from Redis */
    LEVEL_PACKING = 6, /* frames of small messages are packed */
    LEVEL_PATCHES = 6, /* log entries have patches of pages */
    LEVEL_STREAM_CLAIMS = 6, /* streams have released entries, claim queues and idempotent ids */
};
/* This node's own number. */
uint16_t node_number(const struct node *node);
/* The member lives, and this node is connected to it, or is it. */
bool node_reaches(const struct node *node, uint16_t number);
/* The ranges that a member shall lead, as the placement has it; 0: nobody knows. */
uint16_t node_preferred_leader(const struct node *node, uint16_t range);
/* Copies of each range, as the cluster wants them. */
uint32_t node_replicas(const struct node *node);
/* Both are in the same zone; members without one are in one. False: one is not known. */
bool node_share_zone(const struct node *node, uint16_t a, uint16_t b);
/* Changes with every change of the placement that is known here. */
uint64_t node_placement_version(const struct node *node);

struct node_range {
    uint16_t id;
    uint16_t leader; /* 0: none known */
    uint64_t term, applied, committed;
    struct node_replica replicas[16];
    uint32_t replica_count;
    uint64_t config_index; /* of the entry that made them the replicas */
    bool config_committed; /* if false, the next leader may roll this configuration back */
    bool changing; /* a leader's own range: another membership is under way and not yet committed */
    double catching_up; /* 0..1: progress of a snapshot coming in here; 1: none */
};
void node_range_status(const struct node *node, uint16_t range, struct node_range *out);
/* Voters of the data range that has fewest of them, as far as this node knows. */
uint32_t node_copies(const struct node *node);
/* Who leads the range as far as this node knows: if its own replica was left out, whoever reports to
 * lead. 0: nobody known. */
uint16_t node_range_leader(const struct node *node, uint16_t range);

/* What is on its way to replicas that lack their range, all over the cluster; returns how many there are, and fills at
 * most `max`. Where the operator or the leader of range 0 is cut off, as far as this node knows. */
uint32_t node_moves(const struct node *node, struct node_move *out, uint32_t max);
/* What this node itself sends, and what holds for that. */
struct node_moving {
    uint16_t self; /* the sender in what node_moves() says of them, which is first there */
    struct move_settings settings;
    uint64_t
        rate; /* at present, bytes a second: less than settings.rate while clients would suffer; 0: no limit */
    uint64_t finished, bytes; /* since the node was opened */
};
void node_moving(const struct node *node, struct node_moving *out);
/* How a key's requests go from here. */
enum { NODE_PATH_MAX = 34 };
struct node_path {
    uint32_t count;
    uint16_t
        at[NODE_PATH_MAX]; /* this node first, then those that are asked, the range's leader last */
};
struct node_route {
    uint64_t identifier; /* the key's point on the ring: its hash slot in the top 14 bits */
    uint16_t slot, range;
    uint16_t leader; /* 0: none known */
    bool chord; /* the second way is the one in use, whenever the leader is not known from before */
    bool ring_known; /* the ring has answered lately; if not, `ring` lacks its part */
    struct node_path map, ring; /* by the map of all leaders; by asking from node to node */
};
/* False: not all of it is known yet, and was asked for: try again in a later turn. */
bool node_route(struct node *node, uint16_t bucket, struct bytes key, struct node_route *out);

/* Whose majorities decide about a range, as this replica has applied it. */
enum { NODE_VOTERS_MAX = 7 };
struct node_voters {
    uint64_t index; /* of the entry that brought them */
    bool
        last; /* its log has no others after them: these it may have applied already, before a restart */
    uint8_t count, before_count;
    uint16_t at[NODE_VOTERS_MAX];
    uint16_t before[NODE_VOTERS_MAX]; /* those that they take over from: a majority of these, too */
};

/* False: this node has no vote there, or does not know of one yet. */
bool node_voters(const struct node *node, uint16_t range, struct node_voters *out);
/* Says something to another member's node_config.told: both parts, in one piece. It may get lost. The parts
 * are copied once, into the frame that goes to the system. */
void node_tell(struct node *node, uint16_t to, struct bytes head, struct bytes body);
/* What its wall clock says right now, in nanoseconds since 1970, and its monotonic one: not for expiry. */
int64_t node_wall_ns(const struct node *node, uint64_t *monotonic_ns_out);
/* How often this node's folder was started, this time included. */
uint64_t node_starts(const struct node *node);

/* Counts since the node was opened. */
void node_cluster_stats(const struct node *node, struct node_cluster_stats *out);

/* ---- operator's changes: any node takes them; reply is one sentence, ok says which kind ---- */

enum node_admin {
    NODE_MEMBER_REMOVE,
    NODE_MEMBER_REPLACE,
    NODE_LEADER_TRANSFER,
    NODE_MOVES_CHANGE,
    NODE_BACKUP_VERIFIED, /* name: empty, or the age in ms of a continuous backup's newest moment */
};
/* name: of a member. LEADER_TRANSFER: all ranges move to it (range 0xffff) or one range. MOVES_CHANGE: name is
 * what is to change (move_settings_change()). done()
 * gets a reply whose first byte is '+' (done) or '-' (refused, the rest says why). */
enum err node_admin_start(struct node *node, struct node_request *request, enum node_admin what,
    const char *name, uint16_t range) MUST_CHECK;

/* Planned stop: hands every led range over and lets what is under way finish; call until it says
 * true (done or nothing to hand over) or patience ends. */
bool node_hand_over(struct node *node);

/* The operator has this member removed, and others have all that it had: the process is to answer its clients, say that
 * it leaves, and end. Until then the others still know it. */
bool node_may_leave(const struct node *node);
void node_leave(struct node *node);

/* Buckets. 0..15 exist always (Redis databases); others are named, ids from 16, made on demand. */

/* ERR_NOT_FOUND, ERR_INVALID (not a legal name: a letter, then letters, digits, '_', '.', '-'). */
enum err node_bucket_find(struct node *node, struct bytes name, uint16_t *bucket_out) MUST_CHECK;
/* Within a txn: finds or creates. ERR_FULL at NODE_BUCKETS_MAX; ERR_AGAIN, as below. */
enum err node_bucket_make(struct node *node, struct bytes name, uint16_t *bucket_out) MUST_CHECK;
/* Within a txn, of range 0: makes a bucket of this kind; ERR_EXISTS. ERR_AGAIN: another change is under way. With
 * several nodes it is known here when the txn is committed. */
enum err node_bucket_create(struct node *node, struct bytes name,
    const struct bucket_settings *settings, uint16_t *bucket_out) MUST_CHECK;
/* Within a txn, of range 0. What is in it goes a moment later. ERR_NOT_FOUND: none has this id, or a numbered one.
 * ERR_AGAIN, as above. */
enum err node_bucket_drop(struct node *node, uint16_t bucket) MUST_CHECK;
/* Within a txn, of range 0. node_bucket_settings() shows it when it is committed. ERR_NOT_FOUND; ERR_MISMATCH: the
 * bucket is not of mode leader. */
enum err node_quota_change(struct node *node, uint16_t bucket, const struct quota_wish *wish,
    uint32_t *serial_out) MUST_CHECK;
/* Name of a bucket, "3" for numbered ones; NULL if there is none. */
const char *node_bucket_name(const struct node *node, uint16_t bucket);
/* What kind it is; all zero if it was dropped. NULL: this node does not know of it yet. */
const struct bucket_settings *node_bucket_settings(const struct node *node, uint16_t bucket);
/* Highest bucket id + 1. */
uint16_t node_bucket_count(const struct node *node);
/* What this node knows of members and buckets: it grows with each change, and is the same number on every node. */
uint64_t node_table_version(const struct node *node);

/* An id is given to another bucket some time after its own was dropped. So whoever keeps one keeps beside it the
 * generation that there was when it was looked up. */
uint32_t node_bucket_generation(const struct node *node);
enum node_bucket_state {
    NODE_BUCKET_THERE,
    NODE_BUCKET_GONE, /* it was dropped, whatever has its id now */
    NODE_BUCKET_UNHEARD, /* this node will know in a moment */
};
enum node_bucket_state node_bucket_state(
    const struct node *node, uint16_t bucket, uint32_t generation);

/* Buckets that are together, and the steps by which an empty one becomes so: cluster/node/together.c. */

/* The range that has all its keys; 0: they are spread. */
uint16_t node_bucket_range(const struct node *node, uint16_t bucket);
/* While a bucket is closed nobody knows where its keys belong: none is read, and none can be put. When it opens,
 * executions that await NODE_AWAITS_OPENING are woken, as they are whenever node_layout_clock() advances. */
enum node_access {
    NODE_ACCESS_OPEN,
    NODE_ACCESS_CLOSED,
    NODE_ACCESS_OVERDUE, /* closed for longer than a request waits */
};
enum { NODE_AWAITS_OPENING = 1 };
/* An execution that awaits this has its deadline extended, also at its origin. From LEVEL_BULK on. */
enum { NODE_AWAITS_BUILD = 2 };
/* NODE_ALL_BUCKETS: the worst of all. */
enum node_access node_bucket_access(const struct node *node, uint16_t bucket);
/* Within a txn, of range 0: closes it, unless it is closed. *closing_out: under which number; 0: it is together.
 * ERR_NOT_FOUND; ERR_MISMATCH: it is not of mode leader. */
enum err node_bucket_close(struct node *node, uint16_t bucket, uint32_t *closing_out) MUST_CHECK;
/* Within a txn: the range has no key of the bucket, and gets none until this closing ends (0: it has none now).
 * ERR_EXISTS: it has some. ERR_AGAIN: this node cannot say yet. */
enum err node_bucket_vouch(
    struct node *node, uint16_t range, uint16_t bucket, uint32_t closing) MUST_CHECK;
/* Within a txn, of range 0: ends the closing; `together` only if all ranges have vouched. OK also if it is together
 * already. ERR_NOT_FOUND; ERR_MISMATCH: the closing was given up. */
enum err node_bucket_open(
    struct node *node, uint16_t bucket, uint32_t closing, bool together) MUST_CHECK;

/* A migration from Redis (modules/migration/record.h) locks numbered buckets that are together in MIGRATION_RANGE. Its
 * record there begins with: u16 a bit for each locked bucket | u8 enum node_lock. */
enum { MIGRATION_RANGE = 1 };
#define MIGRATION_KEY "state"
enum node_lock { NODE_UNLOCKED, NODE_READ_ONLY, NODE_LOADING /* clients cannot read either */ };
/* Only a node with a replica of that range sees the lock. NODE_ALL_BUCKETS: that of any bucket. */
enum node_lock node_bucket_lock(struct node *node, uint16_t bucket);
/* The time by which the bucket's keys and fields expire. Those of a locked one wait for their source to delete them. */
static inline int64_t node_expiry_ms(struct node *node, uint16_t bucket)
{
    return node_bucket_lock(node, bucket) == NODE_UNLOCKED ? node_now_ms(node) : 0;
}

/* ERR_NOT_FOUND if absent or expired at node_expiry_ms(); ERR_CORRUPT if its stored bytes are damaged;
 * ERR_TOO_LARGE for a key over KEY_SIZE_MAX (no such key can exist: callers check first). The value
 * borrows until the turn ends (txn calls do not disturb it). */
enum err node_get(struct node *node, enum node_view view, uint16_t bucket, struct bytes key,
    struct value *value_out) MUST_CHECK;

/* The pending view still stores the key, although it has expired. */
bool node_has_expired(struct node *node, uint16_t range, uint16_t bucket, struct bytes key);
/* What is answered now takes something in the range for expired at that time, as a read of a key would. */
void node_note_expired(struct node *node, uint16_t range, int64_t expires_ms);

/* One transaction at a time; its effects are visible to NODE_PENDING reads at once and become one log
 * record at commit. Callers ask node_admit() first, so that nothing here can fail half way. */
/* OK, ERR_FULL, ERR_TOO_LARGE, ERR_POISONED, or ERR_AGAIN: keep the command and try again after the
 * next wake or tick. `size`: about what keys and values of the command add up to. */
enum err node_admit(struct node *node, size_t size) MUST_CHECK;
/* The same for a transaction that only removes: a full disk does not refuse it. */
enum err node_admit_removal(struct node *node, size_t size) MUST_CHECK;
/* Client writes to the range have to wait a moment, so that a replica can catch up. Range 0: to any range. */
bool node_holds_writes(const struct node *node, uint16_t range);
void node_txn_begin(struct node *node);
/* The open transaction may share its entry, and so its version and its ticket, with others that write other keys. */
void node_txn_share(struct node *node);
/* Returns where to write value_size bytes before anything else is called; NULL: this transaction
 * would become too large or there is no memory, and is to be aborted. A large value (VALUE_LARGE) that is replaced or
 * deleted becomes a chore of its bucket, under its id and 8 zeros, which is due at once. */
uint8_t *node_put(
    struct node *node, uint16_t bucket, struct bytes key, size_t value_size, int64_t expires_ms);
/* The same into a range that is not the key's own: for records that belong to other keys. */
uint8_t *node_put_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, int64_t expires_ms);
/* As node_put_in(), without expiry, for a page that probably exists and changes little: the log may get a patch. Only
 * for buckets of parts, because readers of the log expect patches nowhere else. */
uint8_t *node_rewrite_in(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, size_t value_size);
/* As node_put_in(), with the size, expiry and flags of `value`, whose bytes must be there only if it is large. One
 * with the id of what it replaces leaves no chore. */
uint8_t *node_put_as(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *value);
/* And copies its bytes. */
bool node_put_value(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *value);
/* Writes an id for a large value that never comes again, in this cluster or one that is restored from it. */
void node_new_id(struct node *node, uint16_t range, uint16_t slot, uint8_t id_out[VALUE_ID_SIZE]);
/* Gives an id another slot, so that it still differs from all others. */
static inline void node_move_id(uint8_t id[VALUE_ID_SIZE], uint16_t slot)
{
    enum { HIGH_INDEX_AT = 8 }; /* bits that the index of an entry hardly ever uses */
    uint16_t moved = load_u16_be(id) ^ slot;
    store_u16_be(id + HIGH_INDEX_AT, load_u16_be(id + HIGH_INDEX_AT) ^ moved);
    store_u16_be(id, slot);
}
/* Reads such a record. */
enum err node_get_in(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, struct value *value_out) MUST_CHECK;
/* Deleting what is absent is allowed (and logged): look first. False: as NULL above. */
bool node_delete(struct node *node, uint16_t bucket, struct bytes key);
bool node_delete_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key);
/* Deletes a large value that another key has now: it leaves no chore. */
bool node_forget_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key);
/* How many effects the open transaction has. */
size_t node_txn_effects(const struct node *node);
/* Removes all keys of a bucket, with parts and chores, in one range; or on a single node in NODE_ALL_RANGES. */
bool node_clear(struct node *node, uint16_t bucket, uint16_t range);
/* How far the open transaction has come; its fields are the node's. Savepoints nest, and need not be given back. */
struct node_savepoint {
    size_t effects, bytes, superseded_bytes;
    const void *scratch;
    size_t scratch_used;
    uint32_t touched, buckets;
};
struct node_savepoint node_txn_savepoint(const struct node *node);
/* Drops the effects since then, which have made no bucket; the transaction goes on. Values that were read from them,
 * and later savepoints, are no longer valid. */
void node_txn_rollback(struct node *node, const struct node_savepoint *savepoint);
/* Has on_end() called once, when the open transaction has been committed, with its ticket, or aborted. One may follow
 * it. False: none is open. */
bool node_txn_follow(
    struct node *node, void (*on_end)(void *ctx, bool committed, ticket_t ticket), void *ctx);
/* Proposes the effects; 0 if there were none. They must be of one range that this node serves, unless it is alone. */
ticket_t node_txn_commit(struct node *node);
/* Drops the effects since begin. */
void node_txn_abort(struct node *node);
/* Commits the open transaction if it is complete; else aborts it and returns 0. */
static inline ticket_t node_txn_end(struct node *node, bool complete)
{
    if (complete) return node_txn_commit(node);
    node_txn_abort(node);
    return 0;
}

/* Walks the keys of a bucket in (range, key) order; absent and expired keys are left out. With
 * several nodes each range is walked where it is led (only_range). */
struct node_position {
    uint16_t only_range; /* 0: all ranges of this node */
    uint16_t range; /* 0: from the start */
    uint16_t key_size;
    uint8_t key[EFFECT_KEY_MAX]; /* the walk goes on after this key */
};
/* Behind this key of one range; behind the empty one are all others. */
static inline struct node_position node_position_behind(uint16_t range, struct bytes key)
{
    struct node_position position = {
        .only_range = range, .range = range, .key_size = (uint16_t)key.size};
    if (key.size > 0) memcpy(position.key, key.at, key.size);
    return position;
}
/* Visits up to `limit` entries from *position, which is advanced; *done_out at the end. each() may return
 * false to stop after this entry. With NODE_PENDING, keys that are only pending come with the last page. */
enum err node_walk(struct node *node, enum node_view view, uint16_t bucket,
    struct node_position *position, uint64_t limit, bool *done_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx) MUST_CHECK;
/* In key order over all ranges of this node (only_range != 0: over one), committed view: keys that
 * have `prefix` and are > `after` (.at NULL: all; the empty key is one too). */
enum err node_page(struct node *node, uint16_t only_range, uint16_t bucket, struct bytes prefix,
    struct bytes after, uint64_t limit, bool *more_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx) MUST_CHECK;
/* Whether node_count() is exact in this turn. If not, some more was found out about it: the loop is woken, and who
 * counts asks again in the next turn. */
bool node_counted(struct node *node);
/* Keys of a bucket, expired ones not yet removed included; only_range as above. Never too low. */
uint64_t node_count(struct node *node, enum node_view view, uint16_t only_range, uint16_t bucket);

/* Its store, for reports and checkpoints; and its name, as the member table has it. Both live as long as the node. */
struct engine *node_engine(struct node *node);
const char *node_name(const struct node *node);
/* 32 hex digits. */
const char *node_cluster_id(const struct node *node);
uint32_t node_ranges(const struct node *node);
/* A range of this node alone, behind those of the cluster: what is written there by node_put_in() is committed when it
 * is durable here, and nobody else gets it. Its keys may be two bytes longer (EFFECT_KEY_MAX), and it may use any
 * number as a bucket. */
uint16_t node_local_range(const struct node *node);
/* Its last entry that is committed. */
uint64_t node_local_index(const struct node *node);
/* The operator has let this process cut a damaged log: what was acknowledged may be lost. */
bool node_accepted_loss(const struct node *node);
/* Keys removed because they had expired. */
uint64_t node_expired_count(const struct node *node);
/* A node that is alone removes no expired keys until this monotonic time. Readers still do not see them. */
void node_hold_expiry(struct node *node, uint64_t until_ns);

#endif
