#ifndef CLUSTER_NODE_NODE_H
#define CLUSTER_NODE_NODE_H

#include "base/buffer.h"
#include "base/io.h"
#include "base/registry.h"
#include "base/start_history.h"
#include "cluster/map/release.h"
#include "cluster/replica/types.h"
#include "storage/engine/engine.h"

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
 * The rest of the interface is in txn.h, read.h, request.h, bucket.h, membership.h and level.h.
 * All calls belong to the node's one thread. */

struct node;
struct node_execution;
struct join_peer; /* cluster/node/membership/join.h */

/* Returns the outcome of a ticket, however long ago that was. */
enum ticket_state node_ticket(const struct node *node, ticket_t ticket);

enum { NODE_TEXT_MAX = 80, NODE_MEMBERS_MAX = 1024, NODE_DEADLINE_MS = 2000 };

/* It has parts or chores: each key begins with its hash slot, big-endian. */
static inline bool node_is_of_collections(uint16_t bucket)
{
    struct stored_bucket stored = stored_decode(bucket);
    return !stored.staged &&
        (stored.kind == NODE_PART_BUCKETS || stored.kind == NODE_CHORE_BUCKETS);
}

enum node_lock { NODE_UNLOCKED, NODE_READ_ONLY, NODE_LOADING /* clients cannot read either */ };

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
    const char *tls_resp, *tls_http, *sentinel; /* NULL: none */
    const char *peer_ip; /* `peer` with an IP address in place of its host name; NULL: none */
    uint16_t weight; /* its share of copies and leads, in hundredths; 0: 100 */
    uint32_t replace_after_s; /* a member dead for so long is replaced by others; 0: never */
    uint32_t replicas; /* wanted per range; 3 */
    uint32_t ranges;
    uint32_t databases; /* 0: NODE_BUCKETS_NUMBERED */
    bool begins_gathered; /* the databases that this node creates begin in their shared range */
    bool follows_clients; /* the lead of a gathered bucket goes to the replica with its clients */
    uint32_t bucket_numbers; /* for named buckets; 0: all there are. Fewer are for tests */
    const struct release *release; /* NULL: this program's. Others are for tests */
    uint16_t level; /* of the cluster that this node has just joined; 0: not known */
    size_t memory;
    uint64_t machine_memory; /* as in engine_config */
    uint64_t log_bytes_max;
    uint64_t slot_size;
    uint64_t map_size;
    uint32_t chunk_puts;
    bool tiny_runs;
    size_t txn_bytes_max; /* of a command's transaction; one WAL record is always allowed */
    size_t entry_bytes; /* a transaction goes on in another entry beyond this; 0: the default */
    struct client_pool *pool; /* client_pool.h; NULL: the memory of RPCs is not counted */
    size_t offer_bytes; /* larger RPC bodies are offered first (offer.h); 0: CLIENT_LITTLE */
    lsn_t accept_loss;
    bool create; /* a new folder: nothing was ever served from it */
    bool joined; /* with create: member of a cluster that exists (join.h), not its founder */
    bool has_moved; /* `peer` is a new address: moved.h. The caller must set the own WAL end */
    bool background;
    bool scrub, compression;
    const struct range_checker *checker; /* as in engine_config */
    bool leases; /* answer reads by lease */
    bool chord; /* asks its way to a range's leader, instead of listening to all leaders */
    /* Where others were when last heard of, until the member table says; may be NULL. */
    const struct join_peer *peers;
    uint32_t peer_count;
    struct bytes
        table_copy; /* node_table_copy() of an earlier start, or empty; borrowed until node_open() returns */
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
    /* Updates the search indexes for the marks of a transaction that is about to commit (cluster/node/txn/marks.h).
     * After false, the node drops those updates and flags the indexes as stale. May be NULL. */
    bool (*marked)(void *ctx);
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
    /* Returns the lock that a migration's record puts on a database: node_bucket_lock(). NULL: there are no locks. */
    enum node_lock (*decode_lock)(struct bytes record, uint16_t database);
    /* Before the cluster's level rises (node_level()): whatever is written here from now on may be of that level, so
     * the folder says durably that older programs cannot read it. False: not now; it is asked again. Called again for a
     * level that the folder has already. NULL: folders say nothing of it. */
    bool (*prepare)(void *ctx, uint16_t level);
    /* From any thread: node_poll() has something to do. */
    void (*wake)(void *ctx);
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
/* A monotonic clock that leaves out most of each stall of this process or its disk (cluster/node/stall.c). */
uint64_t node_running_ns(const struct node *node);
/* Returns a clock that leaves out each pause of the loop, except its first 125 ms. It counts waits for the disk. */
uint64_t node_awake_ns(const struct node *node);
/* Takes the time anew; once at the start of a loop turn. */
void node_turn_begin(struct node *node);
/* Sends off what was proposed in this turn, to the log and to the peers; lets go of the read snapshot. */
void node_turn_end(struct node *node, bool alone);
/* The same, but frames and WAL records stay in their buffers. Another turn must follow at once. */
void node_turn_end_buffered(struct node *node);
/* Takes in what log, checkpoint and network have. After an error the process must end: ERR_UNREADABLE for a damaged
 * store, ERR_IO for a failed disk, ERR_PERMISSION if the cluster refuses the node, else ERR_POISONED. */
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
/* Advances with each step of a regrouping, of any bucket (cluster/node/buckets/regroup.h). */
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
/* Returns how often this node has gained or lost the lead of a range. */
uint64_t node_lead_changes(const struct node *node);
/* This node has the range's data, maybe behind: for reads that may be stale. */
bool node_has(const struct node *node, uint16_t range);
/* And it can tell what of that is in the bucket: not while the range has keys of newer ones than it has heard of,
 * nor while replica and table disagree about the bucket's layout. */
bool node_has_bucket(struct node *node, uint16_t range, uint16_t bucket);
/* Returns whether this node is the range's leader, even if it does not serve the range at the moment. */
bool node_leads(const struct node *node, uint16_t range);
/* The hash slot of a key: its own, that of its bucket if that is together, or what a part or chore begins with. And the
 * range which has that. */
enum { NODE_SPREAD = 0xfffe }; /* in the place of a bucket that cannot be together */
uint16_t node_slot_of(const struct node *node, uint16_t bucket, struct bytes key);
uint16_t node_range_of(const struct node *node, uint16_t bucket, struct bytes key);
/* Another member that leads the range and that this node can reach now: who is able to may ask it directly. 0: there is
 * none, and a request is best given to this node, which leads the range, or waits for a leader. */
uint16_t node_leader_elsewhere(struct node *node, uint16_t range);

/* What its wall clock says right now, in nanoseconds since 1970, and its monotonic one: not for expiry. */
int64_t node_wall_ns(const struct node *node, uint64_t *monotonic_ns_out);
/* How often this node's folder was started, this time included. */
uint64_t node_starts(const struct node *node);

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
/* The node removes no expired keys until this monotonic time. Readers still do not see them. */
void node_hold_expiry(struct node *node, uint64_t until_ns);

#endif
