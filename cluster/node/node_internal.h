#ifndef CLUSTER_NODE_NODE_INTERNAL_H
#define CLUSTER_NODE_NODE_INTERNAL_H

#include "base/tentative_read.h"
#include "cluster/map/members.h"
#include "cluster/map/map.h"
#include "cluster/map/place.h"
#include "cluster/node/buckets/bucket.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/master.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/membership/moved.h"
#include "cluster/node/node.h"
#include "cluster/node/rpc/queue.h"
#include "cluster/node/read/read.h"
#include "cluster/node/rpc/request.h"
#include "cluster/node/txn/txn.h"
#include "cluster/replica/replica.h"
#include "cluster/swim/swim.h"

/* struct node, and what the files of the driver share; nobody else includes this. Each part of the node is changed by
 * the file that it names, and read by others.
 *
 * A message handler that returns bool returns false for a malformed message, which receive.c then counts. */

enum {
    INFORMED_MAX = 10, /* replicas of range 0: its voters and observers */
    NODE_NUMBERS_MAX = MEMBERS_NUMBER_MAX,
};
_Static_assert((int)NODE_NUMBERS_MAX < (int)NET_BY_ADDRESS, "numbers are not addresses");

/* A message that arrives in parts. */
struct assembly {
    struct buffer body;
    uint64_t id; /* as the sender counts, from 1; 0: none */
    uint64_t dropped; /* the last one that could not be put together */
    size_t total;
};

/* Another node, as this one knows it. */
struct peer {
    uint16_t number;
    bool addressed; /* membership.c: the transport knows where it is */
    /* detector.c */
    bool up;
    uint64_t down_ns; /* when its connection last closed */
    bool strange; /* a node of another cluster is where it should be */
    uint64_t refused_ns; /* it says that another process speaks for our number, since */
    /* receive.c */
    struct assembly assembly[NET_LANES];
    uint64_t boot;
    bool stopping; /* that process has said WIRE_STOPPING */
    uint64_t heard_ns; /* when a frame last came from it */
    struct wal_end wal_end;
    bool accepts_move; /* moved.c: of this node */
    /* keepalive.c */
    struct long_command command;
    uint64_t working_ns; /* when it told of that */
    uint64_t busy_ns; /* when it last said that it runs a long command */
    /* starts.c */
    bool confirms; /* it knows nothing against this start of our folder */
    uint64_t started, started_boot; /* its newest start that is in the log or was taken here */
    uint64_t logged_boot; /* the start that the log was told of, */
    lsn_t start_lsn; /* where, */
    bool confirming; /* and whether its process waits until that is durable */
    uint64_t confirmed_boot; /* the process that was last confirmed */
    struct buffer acknowledged; /* and what was known then of its log */
    /* announce.c */
    struct buffer question; /* what it said of itself, until the table has that start */
    struct release program; /* as it has said itself; an older leader does not note it */
    bool program_heard;
    uint64_t refused_boot; /* the process that was last told that it must not go on */
    char address[MEMBERS_ADDRESS_MAX]; /* where it said it is, */
    uint64_t address_start; /* in this start of its folder */
    /* duties.c: since when it looks dead, or alive if the table has it as down; 0: not */
    uint64_t odd_ns;
    /* loads.c */
    struct node_load load; /* as it last said, */
    uint64_t load_ns; /* then */
    struct node_busy *busy; /* the same of the buckets that it uses most */
    uint32_t busy_count;
    /* moving.c */
    struct pace_watch watch; /* how long its clients wait without moves, */
    struct node_move *moves; /* and those that it told of, */
    uint32_t move_count;
    uint64_t moves_ns; /* then */
};

/* The node's notes on a range that it leads; they begin anew with the range's group. */
struct lead {
    /* reconciling.c */
    uint64_t reconcile_ns; /* since when its replicas are changing; 0: they are not */
    uint64_t transfer_ns; /* when it last tried to give the lead back */
    uint64_t shrink_ms; /* by Raft's clock: since when a live voter is to go; 0: none is */
    uint64_t well_ns; /* since when all replicas are well; 0: not looked at yet */
    uint64_t kept_ns, kept_boots; /* since when the lead stays, as it was moved on purpose */
    uint16_t kept_from, kept_giver;
    /* affinity.c */
    struct affinity {
        uint64_t second_ends_ns, total, by_voter[RAFT_VOTERS_MAX]; /* commands of this second */
        uint16_t busiest; /* the voter that has had most of them; 0: none has */
        uint32_t seconds; /* for so long */
        uint64_t stay_until_ns;
    } affinity;
    /* numbers.c */
    uint32_t numbers; /* generation of the numbers of buckets that its keys are of, at least */
    uint64_t numbers_term; /* in which that was last looked at for leading */
    uint32_t level_used; /* level_use.c: the range says so, in an entry that is committed */
    uint64_t closings_term; /* slots.c: in which this node has heard of all that the range has */
    uint64_t
        closings_index; /* slots.c, on any replica: as of this entry, the range's layout clock was: */
    uint32_t closings;
    /* survey.c */
    uint64_t keys, keys_ns; /* that it has, and when they were counted; 0: never */
    /* txn.c */
    uint64_t parts_index; /* of the last entry that was drafted here with parts or chores */
    /* use_record.c */
    uint64_t use_term; /* in which this was found out: */
    uint64_t counts[NODE_BUCKETS_MAX / 64]; /* buckets that the range may count, a bit for each */
};

struct named_bucket {
    char name[NODE_BUCKET_NAME_MAX + 1]; /* empty: it was dropped */
    struct bucket_settings settings;
    uint32_t generation; /* of numbers, in which it got this one; or in which it was dropped, */
    int64_t dropped_ms; /* and when */
    uint32_t closing; /* under which it is closed; 0: it is open */
    uint64_t closed_ns; /* when this node heard of that */
    uint64_t failed_ns; /* and of settings.layout.failure */
};

/* Memory of the open transaction: effects side by side, never moved. */
struct scratch {
    struct scratch *next;
    size_t capacity;
    size_t used;
    uint8_t at[];
};
struct txn_effect {
    struct pending_entry *entry; /* NULL: a clear */
    uint8_t *at;
    size_t size; /* 0: a later one has superseded it */
    size_t superseded, superseded_size; /* the place of the one that this has; size 0: none */
    /* what the key had before the transaction, if the put may be logged as a patch */
    struct bytes base; /* no bytes: the effect is a renewal */
    uint64_t base_age; /* as in struct patch; 0: it may not */
    uint64_t clear_order; /* of a clear, as in struct pending_mark */
    uint32_t number; /* of its entry within the transaction, from 0 */
    uint16_t range;
};

/* The effects that go into one entry of each range. */
struct txn_span {
    struct txn_effect *first, *end;
};

enum { TXN_PART_HEAD = 64 }; /* bytes that a record of the log may need for each range */

/* txn.c: the open transaction; there is one while host.drafting */
struct node_txn {
    /* Has the open transaction's first effect; becomes the next entry if the others fit behind it. */
    struct entry *only;
    struct scratch *scratch; /* of the others; the chunk in use is first */
    ARRAY(struct txn_effect) effects;
    size_t bytes, superseded_bytes;
    uint32_t number; /* of the entry that takes the next effect, */
    size_t entry_bytes; /* and its share of `bytes` */
    bool may_split, keeps_last; /* node_txn_allow_large(), node_txn_keep_last() */
    bool lacks_disk; /* an effect was refused for that */
    bool has_bases; /* some effect may have one */
    bool shares; /* node_txn_share() was called, and nothing has spoken against it since */
    size_t overdraft; /* node_txn_overdraw()'s */
    size_t spare; /* bytes that admissions and transactions leave for a receipt */
    uint64_t author; /* node_txn_sign()'s */
    uint32_t buckets_before;
    uint32_t bucket_reused; /* its place in buckets.named + 1, and what was there; 0: none */
    struct named_bucket bucket_before;
    uint32_t generation_before;
    uint16_t *touched; /* ranges */
    uint32_t touched_count;
    void (*on_end)(void *ctx, bool committed, ticket_t ticket); /* node_txn_follow()'s; or NULL */
    void *follower;
    bool (*copy)(void *ctx, const struct effect *header); /* node_txn_want_copies()'s; or NULL */
    void *copier;
    uint32_t ids; /* of large values, that all transactions have made */
    ticket_t renewed_from; /* transactions from this one on have renewed values of so many bytes */
    size_t renewed_bytes;
    /* for txn_marks.c: */
    ARRAY(uint8_t) marks;
    size_t marks_taken, last_mark; /* offsets; the second may be SIZE_MAX */
    bool has_written_catalog;
    /* for txn_compact.c: */
    size_t clears; /* counts them, also those that were dropped */
    ARRAY(struct node_gc_task) gc_tasks;
    size_t pages, pages_before_task; /* that it has put; and of those, before its newest GC task */
    size_t needless_deletes; /* of clients' keys */
    bool deletes_own_page; /* or its own GC task */
};

/* txn_effects.c: which buckets have a catalog of search indexes */
struct node_indexed {
    uint64_t catalog_writes;
    uint64_t epoch; /* the node_catalog_epoch() in which the sets are valid */
    struct bucket_set known, buckets;
};

/* use_record.c: what an effect of the open transaction adds to a bucket that is counted */
struct use_note {
    size_t effects; /* before it */
    uint16_t bucket;
    bool counted; /* else the walk will get there */
    struct quota_amount growth;
};
struct node_use {
    ARRAY(struct use_note) notes;
    struct quota_amount drift[NODE_BUCKETS_MAX];
};

/* expiry.c: keys whose time has passed */
enum { EXPIRY_URGENT_BYTES = 64 << 10 };
struct node_expiry {
    bool urgent; /* a read has met a large expired value: remove it in this turn */
    uint64_t removed;
    uint64_t held_until_ns; /* node_hold_expiry() */
    uint64_t
        chores_until_ns; /* a chore was due lately: until then each tick looks for its next slice */
    uint64_t resume_ns; /* a mass expiry goes on in any turn from then on; 0: there is none */
    bool more; /* more of them wait than the last tick had time for */
    bool untold; /* perhaps the told.gone_ms of some group is not in an applied entry yet */
};

/* bucket.c */
struct node_buckets {
    struct named_bucket *named;
    uint32_t count;
    uint32_t generation; /* of numbers: numbers.c */
    /* What this node has proposed as range 0's leader in this term, and the others are not told of yet: so many numbers
     * are used then, and up to this index one of a dropped bucket is given out again. */
    uint64_t proposed_term, reused_until;
    uint64_t dropped_until; /* up to this index buckets are dropped */
    uint32_t proposed_count;
    bool lacks_ids; /* node_lacks_ids() */
    uint64_t full_until_ns; /* until then it is known that no database can give up its id */
    struct named_bucket numbered[NODE_BUCKETS_NUMBERED];
    uint32_t closings; /* the layout clock */
    /* regroup.c */
    bool has_news; /* a closing or an attempt has begun or ended in this turn */
    struct bucket_set marked; /* node_mark_bucket()'s */
    enum { MARKS_ABSENT, MARKS_CHANGED, MARKS_STORED } marks;
    uint64_t sent_ns; /* moving.c: of the last node_move_sent() */
    uint64_t yields_until_ns; /* moving.c: from then on a regrouping sends, even if clients are slowed */
};

/* users.c */
struct node_users {
    uint64_t version; /* node_users_version() */
    bool in_copy; /* membership.copy has that; else the replica */
    bool follows; /* the reader has all but `changes` */
    struct buffer changes; /* effects */
    uint64_t wanted; /* table_copy.c: the newest version that a copy was asked for */
};

/* request.c */
struct node_requests {
    struct list all; /* newest first */
    struct table by_id;
    uint64_t next_id;
    struct receipt_numbers *receipts; /* receipt.c; by range; NULL: none was taken yet */
    struct list sending; /* those whose bodies leave in pieces: offer.h */
    uint32_t offered_replies;
    struct list executions; /* to be evaluated, in order of arrival */
    struct list replies; /* evaluated, wait for their tickets */
    size_t reply_bytes; /* of those, as of this turn */
    struct list awaiting; /* something else than room */
    struct table by_awaits; /* these, and those that were woken since */
    bool woken; /* some were, in this turn */
    uint64_t reads_ended; /* the last disk read whose waiting RPCs were woken */
    const struct execution_item *evaluating; /* NULL: none is, right now */
    bool lacks_counts; /* node_counted() has returned false in this evaluation */
    bool vouched; /* of the one being evaluated: reads in its range need no round */
};

/* read_index.c */
struct node_read_index {
    uint64_t next_round; /* each process begins at a random one */
    ARRAY(uint16_t) wanted; /* the ranges of the next round */
    ARRAY(struct read_request) open; /* the requests that await a reply, oldest first */
    ARRAY(struct read_grant) waiting; /* replies that wait for their tickets */
    struct buffer message;
};

/* stall.c */
struct node_stalls {
    uint64_t total_ns;
    uint64_t paused_ns; /* the part of the total in which the loop did not run */
    /* when the node last ran without waiting for its disk, or a WAL write ended */
    uint64_t progress_ns;
    lsn_t durable; /* at that time */
};

/* keepalive.c */
struct node_keepalive {
    struct long_command command;
    uint64_t turn_ns; /* of node_turn_begin() */
    uint64_t transfer_ns; /* of the last keepalive_note_transfer() */
    uint16_t victim; /* the member that was last asked to kill a script, */
    uint64_t victim_command; /* and which one */
    bool is_interrupted; /* the last kill was for a shutdown */
    uint8_t drain_steps; /* calls of keepalive_drain_step() until commands run again */
    /* receive.c */
    bool postpones; /* node_poll_while_busy() runs */
    struct buffer postponed; /* messages and events, for the next node_poll() */
};

/* stay.c, stay_origin.c */
struct node_stays {
    struct table by_id; /* items that may stay, from their arrival to their reply */
    struct stay_range *ranges; /* NULL: nothing has stayed yet */
    size_t count; /* of stays here */
    struct list untold; /* those that their origins do not know of yet */
    struct key_queues queues;
    uint32_t tries; /* in this turn */
    uint64_t look_ns; /* when all are looked at next, */
    uint64_t table_seen; /* unless the table changes */
};

/* mend.c */
struct node_mend {
    uint64_t due_ns;
    size_t next; /* the damaged value that is looked at next */
    size_t bytes; /* written again since the last look */
};

struct node_backup;
struct backup_share;

/* backup.c and its neighbours */
enum { BACKUPS_AT_ONCE = 2 }; /* a backup and a cut */
struct node_backups {
    struct node_backup *asked[BACKUPS_AT_ONCE]; /* the one this node was asked for */
    struct backup_share *shares[BACKUPS_AT_ONCE]; /* what this node gives to one */
    struct buffer own; /* messages to itself */
    bool holding[BACKUPS_AT_ONCE]; /* no writes are taken now */
    uint64_t commits; /* transactions that were proposed here */
    uint64_t made;
    /* last_backup.c. A continuous backup has the WAL up to `shipped`. The WAL ended at `sampled` at that time. */
    lsn_t shipped, sampled;
    int64_t sampled_ms;
};

struct node_membership {
    /* membership.c */
    uint64_t last_member_ns; /* since when the table has no other member; 0: it has */
    struct members table;
    uint64_t epoch, placed_epoch; /* counts changes seen here; and those that were acted on */
    uint64_t version; /* the newest entry of range 0 known here that changed members or buckets */
    bool awaits_buckets; /* membership_load() left them out, and entries do not raise `version` */
    uint64_t newest; /* like `version`, but it also counts what was left out */
    bool alone;
    /* last_backup.c */
    int64_t last_backup_ms, oldest_backup_ms, restorable_ms;
    bool backup_reads_pages;
    /* table_copy.c */
    uint16_t informed[INFORMED_MAX]; /* members that shall have a replica of range 0 */
    uint32_t informed_count; /* 0: not known yet */
    uint64_t copied; /* the table is a copy as of this entry, or newer; 0: it never was one */
    struct buffer copy; /* that, for others */
    bool is_from_disk; /* the copy is a saved one, and no member has sent a confirmed one */
    uint64_t asked_ns; /* when one was last asked for */
    uint32_t ask_at;
    /* digest.c */
    uint64_t digest_ns; /* when the next one is due, */
    uint64_t digest_wait_ns; /* and how much later than usual: the last one holds so much longer */
    /* placement.c */
    struct place_range *placement; /* by range; as range 0 has it */
    bool placed; /* there is one */
    uint64_t tended_epoch, stock_ns;
    /* reconciling.c */
    uint64_t reconcile_ns, handover_ns; /* the next look; when a lead last went home from here */
    /* detector.c */
    struct swim swim;
    uint64_t mistaken_ns; /* when another cluster last took this node for a member; 0: never */
    /* duties.c */
    uint64_t report_ns, duties_ns; /* the next report; the last look after the members */
    /* level.c */
    uint16_t prepared; /* what the folder has may be of this level */
    uint16_t told_level; /* the log was told of */
    uint64_t level_ns; /* when it last looked */
    /* announce.c */
    uint64_t announce_ns;
    uint32_t unreached_s; /* how long it has been connected to members without hearing from any */
    bool dropped; /* node_is_dropped() */
    uint16_t joiner_slot;
    bool hinted; /* the transport knows the addresses of config.hints */
    bool refused; /* the cluster does not want this process: refusal says why */
    char refusal[MEMBERS_DETAIL_MAX];
};

/* master.c */
struct node_master_state {
    struct master_record {
        uint16_t number;
        uint64_t epoch;
    } record; /* the newest that this node knows */
    struct node_master named;
    uint64_t refused_epoch; /* this node wants another master than that of this epoch */
    uint64_t updated_ns, stalled_ns, asked_ns;
    uint64_t doubt_ns; /* since when the record is in doubt; 0: it is not */
    uint64_t
        replied_ns; /* the leader's last reply; 0: none since the last start, stall or partition */
    bool is_cut_off, is_asking;
    struct node_request request;
};

/* moved.c */
struct node_moved {
    bool checking; /* meanwhile no peer is `addressed`; its address waits in peer.address */
    struct wal_end own_end;
    uint64_t ask_ns, connected_ns;
};

struct node {
    struct replica_host host;
    /* node.c */
    struct node_config config;
    char name[64];
    char cluster_id[33];
    int64_t now_ms; /* of host.clock, in this turn */
    uint64_t slow_tick_ns;
    bool handing_over;
    struct lead *leads; /* by group */
    ARRAY(struct peer *) peers; /* peer.c; by node number - 1; NULL: nothing is known of it */
    uint32_t confirming; /* starts.c: peers whose start is confirmed when the log has it */
    /* routing.c */
    struct routing *routing; /* NULL: alone, so far */
    bool said_stopping;
    /* loads.c: this node's own */
    struct node_load load;
    struct node_busy busy[NODE_BUSY_MAX];
    uint32_t busy_count;

    uint64_t least_memory; /* of the other members' machines; 0: not known */
    struct node_txn txn;
    struct node_indexed indexed;
    struct node_stalls stalls;
    struct node_keepalive keepalive;
    struct node_expiry expiry;
    struct node_buckets buckets;
    struct node_users users;
    struct node_requests requests;
    struct node_read_index read_index;
    struct node_stays stays;
    struct node_mend mend;
    struct node_backups backups;
    struct node_membership membership;
    struct node_master_state master;
    struct node_moved moved;
    struct node_use use;
    struct range_marks *marks; /* whole_values.c; by range; NULL: none were loaded yet */
    /* Readers of the WAL up to here may have left no mark, because the cluster ran an older release. 0: none can. */
    lsn_t unmarked_lsn;
};

static inline struct node *node_of(const struct replica_host *host)
{
    return CONTAINER_OF(host, struct node, host);
}

static inline struct lead *lead_of(const struct group *group)
{
    return &node_of(group->host)->leads[group->id];
}

/* NULL: it is hidden, or this node has not heard of it. */
static inline const struct named_bucket *bucket_known(const struct node *node, uint16_t id)
{
    if (id < NODE_BUCKETS_NUMBERED) return &node->buckets.numbered[id];
    uint32_t index = (uint32_t)id - NODE_BUCKETS_NUMBERED;
    return index < node->buckets.count ? &node->buckets.named[index] : NULL;
}

/* NULL: its keys are spread, or it is hidden. */
static inline const struct bucket_settings *together_of(const struct node *node, uint16_t bucket)
{
    const struct named_bucket *known = bucket_known(node, bucket);
    return known != NULL && known->settings.together ? &known->settings : NULL;
}

/* As node_bucket_range(). */
static inline uint16_t gathered_range(const struct node *node, uint16_t bucket)
{
    const struct bucket_settings *settings = together_of(node, bucket);
    return settings != NULL ? map_slot_range(settings->slot, node->config.ranges) : 0;
}

/* Returns the layout that applies to the records of a visible or hidden bucket in a range; NULL: none does. */
static inline const struct bucket_layout *layout_of(
    const struct node *node, uint16_t range, uint16_t bucket)
{
    if (node->buckets.closings == 0 || !stored_is_moved(bucket) || range == META_RANGE ||
        range > node->config.ranges)
        return NULL;
    const struct named_bucket *known = bucket_known(node, stored_decode(bucket).owner);
    return known != NULL ? &known->settings.layout : NULL;
}

/* node_stored_bucket(), with the bucket's layout_of(). */
static inline uint16_t stored_in(const struct bucket_layout *layout, uint16_t bucket)
{
    return layout != NULL && layout->flipped ? stored_flip(bucket) : bucket;
}

/* Clients see versions that only grow, although a regrouping takes keys to a range with other indexes. */
static inline uint64_t version_base(const struct bucket_layout *layout)
{
    return layout != NULL ? layout->version_base : 0;
}

/* peer.c */
/* Makes it if nothing was known of it. NULL: there is no such number, or no memory. */
struct peer *peer_of(struct node *node, uint16_t number);
/* NULL: nothing is known of it. */
const struct peer *peer_find(const struct node *node, uint32_t number);
/* Returns the known peer with the next higher number, or NULL. */
struct peer *peer_after(const struct node *node, uint16_t number);
#define PEER_EACH(node, item)                                                                      \
    for (struct peer *item = peer_after(node, 0); (item) != NULL;                                  \
        (item) = peer_after(node, (item)->number))
/* Sends the messages of this turn to all peers that have an address: wire_flush(). */
void peers_flush(struct node *node, bool lazy_too);
void peers_free(struct node *node);

/* master.c */
void master_tick(struct node *node);
void master_close(struct node *node);
/* For a node that stops: false while it waits for another member to become the master. */
bool master_is_handed_over(struct node *node);

/* node_check.c: asserts what must hold at the end of a turn */
void node_check(const struct node *node);

/* receive.c: what other nodes send */
void receive_start(struct node *node);
void receive_poll(struct node *node);

/* keepalive.c */
/* Reads the monotonic clock, and sends keepalives if the last turn began NODE_KEEPALIVE_MS ago or more. */
void keepalive_turn_begin(struct node *node);
/* A large transaction or message has advanced, so those who wait behind it get more time. */
void keepalive_note_transfer(struct replica_host *host);
bool keepalive_on_message(struct node *node, struct peer *peer, const struct message *message);
/* Call before and after the RPCs at the end of each turn. */
void keepalive_drain_step(struct node *node);

/* txn.c, txn_admit.c, txn_effects.c, txn_commit.c, expiry.c, read.c, bucket.c */
/* The open transaction, which was admitted, may take `size` more bytes. It is committed either way, so unlike
 * node_admit() this does not wait for a checkpoint, and allows 1 MiB on a full disk. */
bool txn_can_grow(struct node *node, size_t size);
void txn_remove_expired(struct node *node);
/* orphaned_pages.c: deletes some of the orphaned pages that the scrub has found, in the ranges that this node leads. */
void txn_delete_orphans(struct node *node);
void txn_deinit(struct node *node);
/* After a restart an entry is known to be committed by a later one: puts one behind the last change of the range, which
 * this node leads, if there is none. */
void txn_seal(struct node *node, uint16_t range);
/* txn_patch.c: writes the span's effects on a range, with patches in the place of puts that have a base. Returns
 * their size, which is at most that without patches. */
size_t txn_encode_patched(struct txn_span span, uint16_t range, uint8_t *at);
/* Something about the key is proposed and not yet applied. */
bool read_is_changing(struct node *node, uint16_t range, uint16_t bucket, struct bytes key);
/* Reads the key even if it has expired. Unlike read_with_expired(), it does not report a read error to the replica. */
enum err read_as_stored(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, struct value *value_out) MUST_CHECK;
/* The same with engine_get_header(). */
enum err read_header_as_stored(struct node *node, enum node_view view, uint16_t range,
    uint16_t bucket, struct bytes key, struct value *value_out) MUST_CHECK;
/* As node_get_in(), and finds expired keys too. */
enum err read_with_expired(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, struct value *value_out) MUST_CHECK;
/* Reads a record whose value is a u32; a missing record is 0. ERR_CORRUPT: the value has another size. */
enum err read_u32(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, uint32_t *number_out) MUST_CHECK;
/* Puts such a record in the open transaction. False: no room. */
bool txn_put_u32(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, uint32_t number);
/* Takes note of a record of META_BUCKET. */
void bucket_load(struct node *node, struct bytes key, struct bytes value);
/* The bucket's record in the pending view of range 0; ERR_NOT_FOUND: it is dropped there. */
enum err bucket_read(struct node *node, uint16_t id, struct bucket_record *record_out) MUST_CHECK;
/* The version base of a new bucket: 0 until the first restore, then the highest that any bucket has got. */
enum err bucket_version_floor(struct node *node, uint64_t *floor_out) MUST_CHECK;
/* In the open transaction: writes one that was read. */
enum err bucket_write(struct node *node, const struct bucket_record *record) MUST_CHECK;
/* Within a txn: drops the bucket `from`, and gives its name to that of the record. */
enum err bucket_take_name(
    struct node *node, const struct bucket_record *record, uint16_t from) MUST_CHECK;

/* users.c: range 0 has come as a stored record of META_BUCKET, as a whole copy, as an entry */
void users_loaded(struct node *node, struct bytes key, struct bytes value);
void users_copied(struct node *node, struct bytes effects);
void users_applied(struct node *node, struct bytes effects);
/* The replica here has a user, or cannot say. */
bool users_exist(struct node *node);

/* slots.c: where keys are */
/* The effect may be added to its range, as far as the layout of its bucket is concerned. */
bool together_admits(struct node *node, const struct effect *effect);
/* The replica here has the bucket (or NODE_ALL_BUCKETS) in the layout that this node knows. */
bool together_has_layout(struct node *node, uint16_t range, uint16_t bucket);
/* The range, which this node leads, knows of a closing that it has not heard of. */
bool together_ahead(const struct node *node, struct group *group);
/* In the open transaction: the range has vouched for this closing. */
enum err together_note_closing(struct node *node, uint16_t range, uint32_t closing) MUST_CHECK;
/* Returns how many buckets are together, and gives the range of each. */
uint32_t together_ranges(const struct node *node, uint16_t ranges_out[NODE_BUCKETS_MAX]);

/* together.c: buckets whose keys have one hash slot */
/* A slot for one more: in the range with the fewest of them, among those whose leaders have the fewest. */
uint16_t together_choose(const struct node *node, uint16_t id);
/* In the open transaction, of range 0: advances the layout clock, and returns its new value. */
enum err together_advance_clock(struct node *node, uint32_t *clock_out) MUST_CHECK;
/* Asks how closings have ended, and gives up those that take too long; some times a second. */
void together_tend(struct node *node);

/* regroup.c, staging.c */
/* At the end of a turn with buckets.has_news. */
void regroup_announce(struct node *node);
/* Gathers the marked buckets of a single node. ERR_AGAIN: a second node has to wait; ERR_FULL: it is refused. The
 * detail is for that node's operator. */
enum err regroup_before_join(struct node *node, char detail_out[MEMBERS_DETAIL_MAX]) MUST_CHECK;
/* In each tick of a single node. */
void marks_store(struct node *node);
/* Gathers the databases of a new cluster. True until that is committed: it must be the first change of range 0. */
bool regroup_awaits_founding(struct node *node);
/* Cleans up after attempts that have ended; some times a second. */
void staging_tend(struct node *node);

/* numbers.c: numbers of buckets are given out again */
/* OK: what the range has under this number is that bucket's. ERR_NOT_FOUND: it is an older one's, or this node has not
 * heard of all. Another error: it cannot be read. */
enum err numbers_look(
    struct node *node, enum node_view view, uint16_t range, uint16_t bucket) MUST_CHECK;
/* In the open transaction, before something is written there: what older ones have left goes. False: no room, or not
 * now. */
bool numbers_enter(struct node *node, uint16_t range, uint16_t bucket);
/* The range, which this node leads, has keys of newer buckets than it has heard of. */
bool numbers_ahead(const struct node *node, struct group *group);
/* A number for a new bucket, whether another has used it, and its generation: the present one, or one that begins with
 * it. False: there are as many buckets as numbers. */
bool numbers_choose(
    const struct node *node, uint16_t *id_out, uint32_t *generation_out, bool *used_out);
/* In the range, which is led here, older buckets have left nothing under numbers that others have now. If not, that
 * goes: to be asked again. */
bool numbers_are_clean(struct node *node, uint16_t range);
/* Removes what is left of dropped buckets; about once a second. */
void buckets_sweep(struct node *node);

/* membership.c and its neighbours: member table, joining, failure detector, placement, reports */
void membership_open(struct node *node);
/* Addresses from before the table is known. */
void membership_first_peers(struct node *node);
/* table_copy.c: takes config.table_copy, as if a member had sent it. */
void table_copy_open(struct node *node);
/* Returns whether the node's copy of range 0 comes from a disk, and no running node has confirmed it. */
bool table_copy_is_unconfirmed(const struct node *node);
/* An entry of range 0 was applied. */
void membership_applied(struct replica_host *host, struct bytes effects);
/* All data of range 0 is new. */
void membership_installed(struct replica_host *host);
enum err membership_load(struct node *node) MUST_CHECK;
void membership_tick(struct node *node);
/* After the table was loaded, before this node takes part. ERR_UNSUPPORTED: its program does not speak what the cluster
 * does; the detail says so in a sentence. */
enum err level_open(struct node *node, char *detail, size_t detail_size) MUST_CHECK;
/* In the open transaction, before a collection or a long key is put: the range notes the level that it needs. False: no
 * room. */
bool level_note_use(struct node *node, uint16_t range, uint32_t level);
/* The level that the range or the records of this node have noted, or 0. Range 0: a bucket is or was together. */
uint32_t level_used(struct node *node, uint16_t range);
void membership_event(struct node *node, uint16_t number, enum net_event event);
/* After the messages of a frame: if the peer's connection has just closed, tells the Raft groups so again. */
void detector_after_frame(struct node *node, const struct peer *peer);
void membership_table_changed(struct node *node);
/* Updates membership.alone. */
void membership_note_alone(struct node *node);
/* This node leads the table of members, and a member speaks that is not in it: the folder is an old copy. */
void membership_outdated(struct node *node, uint16_t number);
/* An operator's change that came as a request to range 0: fills reply and gives its ticket. False: another change is
 * under way, and this one is to be tried again. */
bool membership_execute(
    struct node *node, struct bytes body, struct buffer *reply, ticket_t *ticket_out);

/* starts.c: which start of a member's folder takes part */
/* Every start that is known is in the log beyond the last checkpoint: for a member without a replica of range 0, which
 * has them nowhere else. */
void starts_keep_all(struct node *node);
/* The data of an entry of the meta group that is in the log: a start that it tells of has happened, committed or
 * not. */
void starts_logged(struct replica_host *host, struct bytes data);
/* Nothing is known against this start of the member's folder, and no other will pass for it here. False: the decision
 * says what. */
bool starts_take(struct node *node, uint16_t number, const struct members_identity *identity,
    struct members_decision *decision_out);
/* A record of the log that a start was confirmed here. */
enum err starts_replayed(struct node *node, struct bytes payload) MUST_CHECK;
/* Tells the member's process so, once the log keeps it, and what it has acknowledged as far as is known here. */
void starts_confirm(struct node *node, struct peer *peer);
void starts_on_durable(struct node *node);
/* The table does not have the start yet: the log keeps it, also when it is cut off at a checkpoint. */
void starts_keep(struct node *node, struct peer *peer);
/* The answer; boot: of this process. */
bool starts_on_confirmed(struct node *node, struct peer *peer, struct bytes body, uint64_t boot);

/* request.c and its neighbours */
bool requests_on_message(struct node *node, uint16_t from, const struct message *message);
bool stays_on_message(struct node *node, uint16_t from, const struct message *message);
bool stay_message_is_keepalive(const struct message *message);
/* Sends a keepalive for each RPC of this node that is parked on another one. */
void stays_send_keepalives(struct node *node);
void requests_turn(struct node *node);
/* The end of the turn has made something durable, in this thread: no event will follow. */
void requests_flushed(struct node *node);
void requests_tick(struct node *node);
/* stall.c: sets host.now_ns. If the node has stalled, extends the deadlines of its own RPCs.
 * Without may_ask_engine, it assumes that a wait for a checkpoint goes on. */
void stalls_read_clock(struct node *node, bool may_ask_engine);
/* This time was work, and no wait for a majority: for tickets, for RPCs here, and for those sent to `leader`. */
enum { ANY_LEADER = 0 };
void stalls_add_work(struct node *node, uint64_t worked_ns, uint16_t leader);
/* The message is a request or a piece of a reply that only has to be stored, and touches no other RPC. */
bool request_is_plain(const struct message *message);
void requests_peer_down(struct node *node, uint16_t number);
void requests_free(struct node *node);
/* Somebody is known now who may lead the range: those that wait for that go there, in the order they came. */
void requests_route_again(struct node *node, uint16_t range);

/* read_index.c */
bool read_index_on_message(struct node *node, uint16_t from, const struct message *message);
/* Sends the replies whose tickets have ended. Returns whether one was for this node's own reads. */
bool read_index_on_tickets(struct node *node);
/* At the end of a turn, before host_start_reads(). */
void read_index_turn(struct node *node);
void read_index_free(struct node *node);

/* affinity.c */
/* Leader: so many commands of gathered buckets have run for clients of the member `origin`. */
void affinity_add(struct group *group, uint16_t origin, uint32_t commands);
/* Follower: returns how many it has run itself since the last call. */
uint32_t affinity_take(struct group *group);

/* receipt.c: requests that run once */
enum { RECEIPT_ROOM = 640 }; /* txn.spare, while such a one is evaluated */
/* Returns a number that no other request of this node to the range has; 0: there is none, or not at this level.
 * The requests of a number must rise, so a request that is not the newest gets a number that was never used. */
uint16_t receipt_take(struct node *node, uint16_t range, bool is_newest);
void receipt_give_back(struct node *node, uint16_t range, uint16_t number);
void receipts_free(struct node *node);
enum receipt_verdict {
    RECEIPT_NEW, /* it has not run */
    RECEIPT_REPEATED, /* it has: the execution has its reply and ticket */
    RECEIPT_UNKNOWN, /* it must not run: a later one has, its reply is not kept, or the record cannot be read */
};
enum receipt_verdict receipt_judge(struct node *node, struct node_execution *execution);
/* In the open transaction. */
void receipt_write(struct node *node, struct node_execution *execution);

/* routing.c: which node is asked for a range */
void routing_tick(struct node *node);
/* Calls on_found() if the message names the leader of a range. */
bool routing_on_message(struct node *node, uint16_t from, const struct message *message,
    void (*on_found)(struct node *node, uint16_t range));
void routing_peer_down(struct node *node, uint16_t number);
/* This node has handed its ranges over: peers are to send it no more requests, whatever they believe it leads. */
void routing_say_stopping(struct node *node);
void routing_free(struct node *node);
/* Whom to ask; 0: nobody is known. routing_leader() asks for one then, and requests_route_again() follows. */
uint16_t routing_known(const struct node *node, uint16_t range);
uint16_t routing_leader(struct node *node, uint16_t range);
/* Whoever was asked takes long: perhaps another leads by now. */
void routing_doubt(struct node *node, uint16_t range);
/* `from` does not lead the range; `newer` may, 0: it does not know. */
void routing_denied(struct node *node, uint16_t range, uint16_t from, uint16_t newer);

/* backup_talk.c: backups that this node is asked for, and its part in others' */
bool backup_on_message(struct node *node, uint16_t from, const struct message *message);
void backup_turn(struct node *node);
void backup_tick(struct node *node);
void backup_peer_down(struct node *node, uint16_t number);
bool backup_is_running(const struct node *node);
void backup_free(struct node *node);
/* last_backup.c: as engine_config.keep_after, for a continuous backup */
lsn_t backup_keep_after(struct node *node);

/* mend.c: damaged values are written again by their leader */
/* Looks which of the values known as damaged still are, and tells the leaders of ranges that no replica has whole. */
void mend_tick(struct node *node);
bool mend_on_message(struct group *group, uint16_t from, const struct message *message);

/* whole_values.c */
/* Stores new marks and removes expired ones; some times a second. */
void whole_values_tend(struct node *node);
void whole_values_free(struct node *node);

/* past.c: replica_hooks.awaited */
void past_on_awaited(struct group *group);

#endif
