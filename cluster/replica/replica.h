#ifndef CLUSTER_REPLICA_REPLICA_H
#define CLUSTER_REPLICA_REPLICA_H

#include "base/array.h"
#include "base/check.h"
#include "base/hybrid_clock.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/ring.h"
#include "base/table.h"
#include "cluster/map/members.h"
#include "cluster/map/place.h"
#include "cluster/net/message.h"
#include "cluster/raft/raft.h"
#include "cluster/replica/entries.h"
#include "cluster/replica/health.h"
#include "cluster/replica/moves.h"
#include "cluster/replica/pending.h"
#include "cluster/replica/records.h"
#include "cluster/replica/types.h"
#include "cluster/swim/swim.h"
#include "storage/engine.h"

/* The replicas of a node: each a Raft group's core with its entries, its data, what waits on it, and the way it is
 * brought up to date. For cluster/node, which drives them; nothing here calls back into it but through meta_hooks. */

enum {
    META_RANGE = 0,
    META_BUCKET = 0, /* names of buckets */
    MEMBER_BUCKET = 1, /* the member table */
    ALL_RANGES = 0xffff,
    HASHES_KEPT = 64, /* rolling hashes of recent indexes, to compare with other replicas */
    HASH_EVERY = 16,
    COPY_FRESH_MS = 4000, /* what others say of their copies is believed for so long */
};

/* Checks that look at everything there is are for builds that look for bugs. */
#ifndef NDEBUG
enum { CHECK_WALKS = 1 };
#else
enum { CHECK_WALKS = 0 };
#endif

/* What goes over the wire, message.type. */
enum wire_type {
    WIRE_RAFT = 1, /* a raft message without entries */
    WIRE_APPEND,
    WIRE_PART, /* of a message larger than a frame */
    WIRE_REQUEST,
    WIRE_REPLY,
    WIRE_SWIM,
    WIRE_JOIN,
    WIRE_JOIN_REPLY,
    WIRE_ANNOUNCE, /* a restarted member says where it is now */
    WIRE_REPORT, /* a leader tells everybody about its range */
    WIRE_HASH, /* a replica's rolling hash at an index */
    WIRE_REFETCH, /* leader to replica: your data is not what the others have */
    WIRE_SNAPSHOT_WANTED, /* replica to leader */
    WIRE_SNAPSHOT_BEGIN,
    WIRE_SNAPSHOT_CHUNK,
    WIRE_SNAPSHOT_ACK,
    WIRE_SNAPSHOT_END,
    WIRE_SNAPSHOT_DONE,
    WIRE_ADDRESS, /* a leader says where it is: the other's table may be too old to know */
    WIRE_CONFIRMED, /* to a member that has started: it may take part, and this is what it had acknowledged */
    WIRE_MEND, /* replica to leader: this value fails its checksum here */
    WIRE_LOAD, /* a member says how it is doing */
    WIRE_TABLE_WANTED, /* who has no replica of range 0 knows that somebody has a newer table of members */
    WIRE_TABLE,
    WIRE_DIGEST_WANTED, /* and wants to know how all ranges and members are doing */
    WIRE_DIGEST,
    WIRE_MOVES, /* a leader tells everybody what it is sending to replicas that lack their range */
    WIRE_RING, /* whom to ask for a range, and the upkeep of that */
    WIRE_BACKUP, /* backup_internal.h has what is said */
    WIRE_TOLD, /* node_tell() */
    WIRE_STOPPING, /* the sender's process evaluates no more requests, and is about to end */
    WIRE_TYPES
};

struct ticket_slot {
    uint64_t started_ns;
    uint8_t state;
    uint16_t remaining; /* parts that are still waited for */
};

/* Tickets that failed, one after the other, in the same way. */
struct lost_run {
    ticket_t first, last;
    uint8_t state;
};

/* A ticket's part in one group: done when `index` is applied (and, for a read, the round is confirmed). */
struct waiting {
    ticket_t ticket;
    uint64_t index;
    uint64_t round; /* 0: a write */
};

struct index_hash {
    uint64_t index, hash;
};

struct incoming; /* a snapshot coming in: incoming.c */

/* What is done about damage; times by now_mono_ms. */
struct repair {
    uint64_t noted_ms; /* when it was noted; 0: not yet */
    bool handed_over; /* the leadership was offered to a replica that is whole */
    bool by_value; /* no other replica is whole: damaged values are asked for one by one */
    uint8_t moves; /* times the leadership was handed over for values that are damaged here, too */
    uint64_t
        wrote_ms; /* leader: when a value was last written again, or first found to lack here; 0: neither */
};

/* By what time keys have expired is told to the next leader by entries only: an answer that calls a key gone waits for
 * one with that time, as the next leader's clock may be behind. In milliseconds since 1970. */
struct told_time {
    int64_t gone_ms; /* the newest expiry that a read here found to be over */
    int64_t proposed_ms; /* leader: the time in its newest entry; 0: it has none yet */
    int64_t applied_ms; /* in the newest one that is applied */
};

struct group {
    struct node *node;
    uint16_t id;
    bool dirty; /* in node->turn.dirty: look for appends at the end of the turn */
    bool reading; /* in node->turn.reading: start the round that this turn's reads wait for */
    bool leading; /* as of the last group_ready() */
    enum health health; /* changed by group_set_health() only */
    /* For a snapshot the store has given up what the log on disk continues, the state at this entry. Until it has that
     * again a crash costs the log: so this replica acknowledges nothing new and does not lead. */
    uint64_t emptied_at;
    enum replica_damage damage; /* of data that is trusted */
    struct repair repair;
    /* What it had acknowledged is not all in its log: no vote before `whole_from` is applied. */
    bool vote_suspended;
    bool apply_paused; /* a snapshot is about to be installed */
    uint64_t paused_ns;
    struct entries entries;
    struct pending pending;
    uint64_t applied, applied_term;
    uint64_t hash;
    uint64_t whole_from; /* the data is whole once this is applied */
    lsn_t log_lsn; /* of the newest record of this group */
    lsn_t carried_lsn; /* entries up to carried_last were logged once more there; 0: that is done */
    uint64_t carried_last;
    struct raft_config applied_config; /* as of applied */
    uint64_t applied_config_index;
    RING(struct waiting) writes, reads; /* what waits on this group */
    ticket_t turn_read; /* read ticket of this turn, 0: none */
    uint64_t turn_read_index;
    ticket_t last_write;
    struct told_time told;
    struct incoming *incoming;
    struct index_hash hashes[HASHES_KEPT];
    uint32_t hash_at;
    /* leader: what the replicas say about hash_index */
    uint64_t hash_index;
    uint64_t peer_hash[RAFT_PEERS_MAX];
    uint64_t reconcile_ns;
    uint64_t stale_ns; /* this node is in no configuration that a leader reports, since */
    /* Leader: when it last tried to give the lead back; since when all replicas are well, 0: not looked at yet. */
    uint64_t transfer_ns, well_ns;
    /* Leader: since when the lead does not go back to a node, as it was moved on purpose: reconciling.c */
    uint64_t kept_ns, kept_boots;
    uint16_t kept_from, kept_giver;
    /* Generation of the numbers of buckets that its keys are of, at least; and the term in which it was last looked at
     * for leading: numbers.c */
    uint32_t numbers;
    uint64_t numbers_term;
    uint16_t called_by; /* the leader that last asked this replica to take over, */
    uint64_t called_ns; /* and when */
    uint64_t reported; /* leader: what was committed at the last report */
    /* Follower: since when there has been no room for any entry, 0: there was; and when its leader was last told. */
    uint64_t cramped_ms, cramped_told_ms;
    /* Last: most of it is for peers, and memory that nobody touches costs nothing. */
    struct raft raft;
};

/* What the leader of a range last said about it. */
struct range_report {
    uint64_t term, applied, committed, heard_ns;
    uint16_t leader;
    bool settled; /* the configuration is committed */
    bool joint; /* two sets of voters decide together */
    uint64_t config_index;
    uint32_t count;
    struct node_replica replicas[16];
};

struct durable_mark {
    lsn_t lsn;
    uint16_t group;
    uint64_t index, term;
    uint64_t logged_ms; /* by now_mono_ms: a process that slept says nothing of its disk */
};
struct awaiting_log {
    lsn_t lsn;
    uint16_t group;
    struct raft_message message;
};

struct named_bucket {
    char name[NODE_BUCKET_NAME_MAX + 1]; /* empty: it was dropped */
    struct bucket_settings settings;
    uint32_t generation; /* of numbers, in which it got this one; or in which it was dropped, */
    int64_t dropped_ms; /* and when */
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
    size_t size;
    uint16_t range;
};

struct lane_buffer {
    struct buffer frame; /* messages that leave at the end of the turn */
    bool urgent; /* something other than lazy messages is in it */
};
struct assembly {
    struct buffer body;
    uint64_t id; /* as the sender counts, from 1; 0: none */
    uint64_t dropped; /* the last one that could not be put together */
    size_t total;
};
struct peer {
    uint16_t number;
    bool up;
    bool addressed; /* the transport knows where it is */
    bool strange; /* somebody of another cluster is where it should be */
    uint64_t refused_ns; /* it says that another process speaks for our number, since */
    bool confirms; /* it knows nothing against this start of our folder: starts.c */
    /* the newest start of its folder that the log tells of or that was taken here, and its boot */
    uint64_t started, started_boot;
    uint64_t logged_boot; /* the start that the log was told of, */
    lsn_t start_lsn; /* where, */
    bool confirming; /* and whether its process waits until that is durable */
    uint64_t confirmed_boot; /* the process that was last confirmed */
    struct buffer acknowledged; /* and what was known then of its log */
    struct buffer question; /* what it said of itself, until the table has that start */
    struct release
        program; /* as it has said itself; a leader of an older version does not note it */
    bool program_heard;
    uint64_t refused_boot; /* the process that was last told that it must not go on */
    char address
        [MEMBERS_ADDRESS_MAX]; /* where it said it is, in start `address_start` of its folder */
    uint64_t address_start;
    uint64_t
        odd_ns; /* meta leader: since when it looks dead, or alive if the table has it as down; 0: not */
    struct node_load load; /* as it last said, */
    uint64_t load_ns; /* then */
    struct node_busy *busy; /* the same of the buckets that it uses most */
    uint32_t busy_count;
    struct pace_watch watch; /* how long its clients wait without moves, */
    struct node_move *moves; /* and those that it told of, */
    uint32_t move_count;
    uint64_t moves_ns; /* then; moving.c */
    struct lane_buffer lanes[NET_LANES];
    struct assembly assembly[NET_LANES];
    uint64_t boot;
    bool stopping; /* that process has said WIRE_STOPPING */
    uint64_t heard_ns; /* when a frame last came from it */
    uint64_t lazy_ns; /* since when something lazy waits */
    uint64_t part_id;
};

struct routing; /* which node is asked for a range: cluster/node/routing.c */

/* What is done with the data of range 0, whose entries tell of members and buckets. */
struct meta_hooks {
    void (*logged)(struct node *node, struct bytes data); /* an entry's, committed or not */
    void (*applied)(struct node *node, struct bytes effects);
    void (*installed)(struct node *node); /* all of it is new */
};

/* What a node consists of, by who has it: the files named here change it, others read it. */

/* node.c: what the end of the turn has to look at; ids of groups */
struct node_turn {
    uint16_t *dirty; /* may have something to send to followers */
    uint16_t *reading; /* have reads that wait for a round */
    uint32_t dirty_count, reading_count;
};

/* group.c: what waits for the log */
struct node_log {
    lsn_t durable, trimmed;
    RING(struct durable_mark) marks; /* by LSN */
    RING(struct awaiting_log)
    awaiting; /* as they came: one may wait a little longer than it has to */
    /* Writes were refused for want of room, the last then and others since then; by now_mono_ms; 0: none. */
    uint64_t refused_ms, refusing_since_ms;
};

/* group.c: entries in memory */
struct node_cache {
    RING(uint16_t) order; /* group ids, one per entry, oldest first */
    size_t bytes, max;
};

/* ticket.c */
struct node_tickets {
    RING(struct ticket_slot) ring;
    ticket_t base; /* the first in the ring; base + ring.count is the next to be given out */
    ARRAY(struct lost_run) lost; /* of those below base, in order: all others are done */
    bool moved;
};

/* wire.c and, for what is known of their processes, starts.c */
struct node_wire {
    struct peer **peers; /* by node number - 1; NULL: nothing is known of it */
    uint32_t peers_room;
    uint32_t peers_end; /* none from here on */
    uint32_t confirming; /* peers whose start is confirmed when the log has it */
    uint64_t
        unknown[16]; /* what the log was told of that this version does not know: node_unknown() */
    uint32_t unknown_count;
};

/* catchup.c and its neighbours: followers that are behind, and replicas that are */
struct node_catchup {
    struct list outgoing; /* snapshots being sent: outgoing.c */
    struct list feeds; /* catch-up by log: feed.c */
    uint32_t outgoing_count, incoming_count;
    uint64_t next_id;
    bool checkpointing;
    struct moves moves;
};

/* txn.c: the open transaction */
struct node_txn {
    bool open;
    /* Has the open transaction's first effect; becomes the next entry if that is the only one. */
    struct entry *only;
    struct scratch *scratch; /* of the others; the chunk in use is first */
    ARRAY(struct txn_effect) effects;
    size_t bytes;
    uint32_t buckets_before;
    uint32_t bucket_reused; /* its place in buckets.named + 1, and what was there; 0: none */
    struct named_bucket bucket_before;
    uint32_t generation_before;
    uint16_t *touched; /* ranges */
    uint32_t touched_count;
};

/* txn.c: keys whose time has passed */
struct node_expiry {
    uint64_t removed;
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
    uint32_t proposed_count;
    char numbers[NODE_BUCKETS_NUMBERED][4];
};

/* request.c */
struct node_requests {
    struct list all; /* newest first */
    struct table by_id;
    uint64_t next_id;
    struct list executions; /* to be evaluated, in order of arrival */
    struct list replies; /* evaluated, wait for their tickets */
    struct list awaiting; /* something else than room */
    struct table by_awaits; /* these, and those that were woken since */
    bool woken; /* some were, in this turn */
    bool vouched; /* of the one being evaluated: reads in its range need no round */
};

/* mend.c */
struct node_mend {
    uint64_t due_ns;
    size_t next; /* the damaged value that is looked at next */
    size_t bytes; /* written again since the last look */
};

/* Who has a replica of range 0: its voters and observers. */
enum { INFORMED_MAX = 10 };

struct node_backup;
struct backup_share;

/* backup.c and its neighbours */
struct node_backups {
    struct node_backup *asked; /* the one this node was asked for */
    struct backup_share *share; /* what this node gives to one, its own or another's */
    struct buffer own; /* messages to itself */
    bool holding; /* no writes are taken now */
    uint64_t commits; /* transactions that were proposed here */
    uint64_t made;
};

/* membership.c and its neighbours */
struct node_membership {
    struct members table;
    uint64_t epoch; /* counts changes seen here */
    uint64_t
        version; /* the newest entry of range 0 whose effect on the table or on names of buckets is known here */
    uint16_t informed[INFORMED_MAX]; /* members that shall have a replica of range 0 */
    uint32_t informed_count; /* 0: not known yet */
    uint64_t
        copied; /* table_copy.c: the table is a copy as of this entry, or newer; 0: it never was one */
    struct buffer copy; /* that, for others */
    uint64_t asked_ns; /* when one was last asked for */
    uint32_t ask_at;
    uint64_t digest_ns; /* digest.c: when the next one is due, */
    uint64_t
        digest_wait_ns; /* and how much later than usual: what the last one told holds for so much longer */
    uint64_t placed_epoch;
    struct place_range *placement; /* by range; as range 0 has it */
    bool placed; /* there is one */
    uint64_t placed_ns; /* when it last changed */
    uint64_t tended_epoch, stock_ns; /* placement.c */
    uint64_t handover_ns; /* when a lead last went home from here */
    struct swim swim;
    bool alone;
    uint64_t announce_ns, report_ns, reconcile_ns;
    uint64_t duties_ns; /* meta leader: when it last looked after the members */
    uint16_t joiner_slot;
    uint16_t prepared; /* what the folder has may be of this level */
    uint16_t told_level; /* the log was told of */
    uint64_t level_ns; /* level.c: when it last looked */
    bool hinted; /* the transport knows the addresses of config.hints */
    bool refused; /* the cluster does not want this process: refusal says why */
    char refusal[MEMBERS_DETAIL_MAX];
    /* when another cluster last took this node, which has no data, for a member; 0: never */
    uint64_t mistaken_ns;
};

struct node {
    struct node_config config;
    struct meta_hooks meta;
    char name[64];
    char cluster_id[33];
    struct engine *engine;
    struct hybrid_clock clock; /* what expiry counts on */
    int64_t now_ms; /* its time, of this turn */
    uint64_t now_ns, now_mono_ms; /* monotonic, of this turn */
    uint64_t ticked_ns, slow_tick_ns;
    bool failed;
    bool opening;
    bool handing_over;
    bool said_stopping;

    uint32_t group_slots; /* ranges + 1; behind them is the group of what is this node's alone */
    struct group **groups; /* NULL: no replica here */
    bool *at_rest; /* by group: needs no ticks until the next group_ready() */
    struct range_report *reports; /* what their leaders said */

    struct node_turn turn;
    struct node_log log;
    struct node_cache cache;
    struct node_tickets tickets;
    struct node_wire wire;
    struct node_catchup catchup;

    struct node_txn txn;
    struct node_expiry expiry;
    struct node_buckets buckets;
    struct node_requests requests;
    struct routing *routing; /* NULL: alone, so far */
    struct node_mend mend;
    struct node_backups backups;
    struct node_membership membership;
    struct node_load load; /* this node's own; loads.c */
    struct node_busy busy[NODE_BUSY_MAX];
    uint32_t busy_count;
    struct node_cluster_stats stats;
};

enum { NODE_NUMBERS_MAX = MEMBERS_NUMBER_MAX };
_Static_assert((int)NODE_NUMBERS_MAX < (int)NET_BY_ADDRESS, "numbers are not addresses");

/* host.c: the node as its replicas see it */
struct group *group_of(const struct node *node, uint16_t range);
/* It has what is this node's alone: node_local_range(). */
bool group_is_local(const struct group *group);
/* The first slot from `slot` on whose group is not at rest, also one without a group; group_slots if there is none. */
uint32_t group_awake(const struct node *node, uint32_t slot);
void node_fail(struct node *node, const char *why);
uint64_t node_clock_ns(const struct node *node);
/* With leases: the time of Raft's cores at this very moment (now_mono_ms is as old as the last tick). */
uint64_t node_lease_ms(const struct node *node);
/* What is applied comes into the store soon. */
void node_want_checkpoint(struct node *node);

/* group.c: one range's Raft group on this node */
struct group *group_create(struct node *node, uint16_t id, const struct raft_restore *restore);
/* The range's group here; an empty one if there was none: it is to have a replica. NULL: no such range, no memory. */
struct group *group_make(struct node *node, uint32_t id);
void group_free(struct group *group);
struct raft_settings group_settings(const struct node *node);
/* Asserts what must hold between two steps of the core: group_check.c. */
void group_check(struct group *group);
/* Logs an entry that the core has indexed already, and keeps it. false: no memory (the node fails). */
bool group_log(struct group *group, struct entry *entry);
/* Writes an entry as a part of a WAL_RECORD_ENTRIES; returns where the next one goes. */
uint8_t *group_put_part(const struct group *group, const struct entry *entry, uint8_t *at);

/* Steps of the range's core. Each has done what the core wants when it returns: logged, sent, applied. */

/* Time has passed. False: the core wanted nothing. */
bool group_tick(struct group *group);
/* Proposes an entry, of the present term, to the range that this node leads and serves. Takes the entry. False: no
 * memory, and the node fails. */
bool group_propose(struct group *group, struct entry *entry);
/* The same for one entry of each of several ranges, in one record of the log: after a crash all are there or none. */
bool groups_propose(
    struct node *node, const uint16_t *ranges, struct entry *const *entries, uint32_t count);
void group_step_down(struct group *group);
/* The connection to the peer's process broke. */
void group_hint_down(struct group *group, uint16_t peer);
/* The peer is another process now: it is asked anew what it has. */
void group_peer_restarted(struct group *group, uint16_t peer);
/* Leader: a snapshot as of `index` is on its way to the peer; and that ended, `done` or not. */
void group_snapshot_begun(struct group *group, uint16_t to, uint64_t index);
void group_snapshot_ended(struct group *group, uint16_t to, bool done, uint64_t index);
/* Changes how store and log fit each other, by the table in health.c. Whether this replica may lead follows from it. */
void group_set_health(struct group *group, enum health health);
/* Gives up the data, which is not to be trusted, and asks the leader for all of it. */
void group_refetch(struct group *group);
/* Without a vote until the entry is applied: it had acknowledged so much, and may not have it any more. */
void group_suspend_vote(struct group *group, uint64_t until);
/* Tells the core whether this replica may vote and lead; at its start. */
void group_limit(struct group *group);
/* The store has a snapshot of the range now, which is one state of it from entry `whole_from` on. */
void group_installed(struct group *group, const struct range_meta *meta,
    const struct raft_config *config, uint64_t whole_from);
/* What is committed is applied again: no snapshot comes. */
void group_resume(struct group *group);
bool group_propose_config(struct group *group, const struct raft_config *config);
enum err group_apply_one(
    struct group *group, uint64_t index, uint64_t term, uint8_t kind, struct bytes data) MUST_CHECK;
/* Drops entries from `index` on (they are void), or all of them, from memory. */
void group_truncate(struct group *group, uint64_t index);
void group_forget(struct group *group, uint64_t next);
/* Keeps an entry in memory, evicting old ones. */
void group_keep(struct group *group, struct entry *entry);
void group_on_message(struct node *node, uint16_t from, const struct message *message);
void group_on_append(struct node *node, uint16_t from, const struct message *message);
void group_mark_dirty(struct group *group);
/* Starts the round that this turn's reads wait for. */
void group_start_read(struct group *group);
/* Hands the leadership over, to the most advanced voter if `to` is 0. What is under way is finished first, and
 * what comes meanwhile waits: no client sees an error. False: it cannot start. */
bool group_transfer(struct group *group, uint16_t to);
void groups_on_durable(struct node *node, lsn_t lsn);
void groups_trimmed(struct node *node);
bool group_serves(const struct group *group);
/* One message with as many of the entries as fit it, at least one unless there is none; returns how many. */
uint32_t group_send_run(struct group *group, const struct raft_append *append,
    struct entry *const *entries, uint32_t most);
/* The next entries for a peer; all are in memory. */
void group_send_entries(struct group *group, const struct raft_append *append);
/* Everything waiting on this group as leader is given up: entries that are proposed become UNKNOWN. */
void group_lost_leadership(struct group *group);
void group_note_hash(struct group *group);

/* carry.c: now and then. Entries that wait for a majority do not keep the log from being trimmed. */
void carry_tick(struct node *node);

/* ticket.c */
ticket_t ticket_new(struct node *node, uint16_t parts);
void ticket_part_done(struct node *node, ticket_t ticket);
void ticket_fail(struct node *node, ticket_t ticket, enum ticket_state state);
void tickets_tick(struct node *node);

/* wire.c: messages to and from peers */
/* Counts something that goes no further. */
void wire_dropped(struct node *node, enum node_drop reason);
/* The same for a kind of something that this program does not know; the log is told of each kind once. */
void wire_unknown(struct node *node, uint16_t from, const char *what, uint32_t kind);
/* Makes it if nothing was known of it. NULL: there is no such number, or no memory. */
struct peer *peer_of(struct node *node, uint16_t number);
/* NULL: nothing is known of it. */
const struct peer *peer_find(const struct node *node, uint32_t number);
/* Room for a message that leaves at the end of the turn; NULL: no memory or no such peer. For
 * bodies that fit a frame. */
uint8_t *wire_add(struct node *node, uint16_t to, enum net_lane lane, enum wire_type type,
    uint32_t group, size_t size);
/* The same, but it may wait for something that is urgent, or for a moment; control lane. */
uint8_t *wire_add_lazy(
    struct node *node, uint16_t to, enum wire_type type, uint32_t group, size_t size);
/* Sends a message of any size, `head` and then `body`; in parts if it does not fit. False: it was not sent. */
bool wire_send_pieces(struct node *node, uint16_t to, enum net_lane lane, enum wire_type type,
    uint32_t group, struct bytes head, struct bytes body);
void wire_send(struct node *node, uint16_t to, enum net_lane lane, enum wire_type type,
    uint32_t group, struct bytes body);
/* Sends a frame of the caller's at once: a large message that is kept to be sent again is not copied for that. */
void wire_send_frame(struct node *node, uint16_t to, enum net_lane lane, struct bytes frame);
void wire_send_raft(struct node *node, uint16_t group, const struct raft_message *message);
/* Sizes of a raft message, and of what is before a part of a large message. */
enum { WIRE_RAFT_SIZE = 56, WIRE_PART_HEADER = 24 };
void wire_encode_raft(uint8_t *at, const struct raft_message *message);
enum err wire_decode_raft(struct bytes bytes, struct raft_message *message_out) MUST_CHECK;
void wire_flush(struct node *node, bool lazy_too);
void wire_free(struct node *node);
size_t wire_queued(struct node *node, uint16_t to, enum net_lane lane);

/* copies.c: who has a whole copy of a range */
/* Its data is a state that the range once had. */
bool group_readable(const struct group *group);
/* A read of the range's data has failed in this way. */
void copy_note_damage(struct group *group, enum err err);
/* This replica has all that it should: log and data. */
bool copy_is_whole(const struct group *group);
/* Leader: the peer lives, and has said that its copy is whole; it has all that was committed a moment ago. */
bool copy_of_peer_is_whole(const struct group *group, const struct raft_progress *peer);
/* Another voter that is known to have the range whole: what is damaged here can be fetched from there. 0: none. */
uint16_t copy_elsewhere(const struct group *group);

/* catchup.c */
void catchup_on_message(struct node *node, uint16_t from, const struct message *message);
/* The peer needs entries from `index` that are not in memory. */
void catchup_start(struct group *group, const struct raft_append *append);
/* Leader: sends what followers lack; at the end of a turn. */
void catchup_send(struct group *group);
void catchup_turn(struct node *node);
void catchup_tick(struct node *node);
void catchup_peer_down(struct node *node, uint16_t number);
void catchup_free(struct node *node);
/* Applies committed entries that are on disk only, up to what is in memory. */
enum err catchup_apply_from_log(struct group *group);
lsn_t catchup_keep_after(const struct node *node);
/* What a restart is to know of a replica that a crash now would cost its log: it has no vote until it has applied what
 * it had. */
void catchup_note_loss(const struct group *group, struct range_meta *meta);
/* False: the message asks for a vote that this replica would refuse if it still had the log it has lost. */
bool catchup_may_vote(const struct group *group, const struct raft_message *message);
/* This node is no replica any more: its data goes, its votes stay. */
void catchup_drop_data(struct group *group);
/* 0..1: how much of a snapshot is in; 1: none is coming. */
double catchup_progress(const struct group *group);
/* Looks after replicas that are damaged or wait for a snapshot; some times a second. */
void catchup_repair(struct node *node);

#endif
