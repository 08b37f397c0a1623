#ifndef CLUSTER_REPLICA_REPLICA_H
#define CLUSTER_REPLICA_REPLICA_H

#include "base/array.h"
#include "base/hybrid_clock.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/registry.h"
#include "base/ring.h"
#include "cluster/net/message.h"
#include "cluster/raft/raft.h"
#include "cluster/replica/entries.h"
#include "cluster/replica/health.h"
#include "cluster/replica/moves.h"
#include "cluster/replica/pending.h"
#include "cluster/replica/records.h"
#include "cluster/replica/throttle.h"
#include "cluster/replica/types.h"
#include "storage/engine/engine.h"

/* The replicas of a node: each a Raft group's core with its entries, its data, what waits on it, and the way it is
 * brought up to date. Their owner, cluster/node, embeds a struct replica_host and drives them; they call it through
 * struct replica_hooks only. */

enum {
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

struct ticket_slot {
    uint64_t started_ns;
    uint8_t state;
    uint16_t remaining; /* parts that are still waited for */
    uint16_t range; /* of its first part */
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
struct outbox; /* messages to one peer: wire.c */

/* What is done about damage; times by now_mono_ms. */
struct repair {
    uint64_t noted_ms; /* when it was noted; 0: not yet */
    bool handed_over; /* the leadership was offered to a replica that is whole */
    bool by_value; /* no other replica is whole: damaged values are asked for one by one */
    uint8_t moves; /* times the leadership was handed over for values that are damaged here, too */
    uint64_t wrote_ms; /* leader: when a value was last mended, or first missed here; 0: neither */
};

/* By what time keys have expired is told to the next leader by entries only: an answer that calls a key gone waits for
 * one with that time, as the next leader's clock may be behind. In milliseconds since 1970. */
struct told_time {
    int64_t gone_ms; /* the newest expiry that a read here found to be over */
    int64_t proposed_ms; /* leader: the time in its newest entry; 0: it has none yet */
    int64_t applied_ms; /* in the newest one that is applied */
};

/* The ReadIndex rounds of this replica's own reads: cluster/node/read/read_index.c. */
struct group_read_index {
    uint64_t first, asked; /* the first round that has had this range, and the newest; 0: none has */
    uint64_t applied; /* the newest round that is answered and applied */
    uint64_t since_ns; /* since when a reply is due */
    int64_t time_ms; /* the leader's time in the reply to `applied` */
    bool has_failed; /* a reply was late, or of no use */
};

struct group {
    struct replica_host *host;
    uint16_t id;
    bool dirty; /* in host->turn.dirty: look for appends at the end of the turn */
    bool reading; /* in host->turn.reading: start the round that this turn's reads wait for */
    bool applying; /* in host->turn.applying */
    bool awaited; /* the owner is to be told when it has applied more */
    bool leading; /* as of the last group_ready() */
    enum health health; /* changed by group_set_health() only */
    /* For a snapshot the store has given up what the log on disk continues, the state at this entry. Until it has that
     * again a crash costs the log: so this replica acknowledges nothing new and does not lead. */
    uint64_t emptied_at;
    enum replica_damage damage; /* of data that is trusted */
    struct repair repair;
    /* What it had acknowledged is not all in its log: no vote before `whole_from` is applied. */
    bool vote_suspended;
    uint64_t patch_read; /* host_apply_committed() waits until this disk read has ended */
    bool awaits_patch_read; /* that wait began in an earlier turn */
    bool apply_paused; /* a snapshot is about to be installed */
    uint64_t paused_ns, paused_for; /* since when; the index of that snapshot */
    struct entries entries;
    struct entry *proposed; /* the newest of its entries in host->proposals, or NULL */
    /* Writes that may share an entry: in the proposals now, and in the last ones that it had a part in. */
    uint32_t writes_now, writes_before;
    struct pending pending;
    uint64_t applied, applied_term;
    uint64_t partial_commit; /* leader: the last commit index that was inside a transaction */
    uint64_t hash;
    uint64_t whole_from; /* the data is whole once this is applied */
    lsn_t log_lsn; /* of the newest record of this group */
    lsn_t durable_lsn; /* of its newest entry that is durable */
    uint64_t logged_bytes; /* of its recent entries; throttle.c ages the sum */
    /* a reader on this node still needs the entries from here on; 0: none does */
    uint64_t kept_from;
    uint64_t logged_ns; /* when it last logged an entry */
    bool lags; /* follower: the leader has committed far more than it has sent */
    uint64_t hold_renew_ns; /* when the lag rule's hold has to be sent again */
    lsn_t carried_lsn; /* entries up to carried_last were logged once more there; 0: that is done */
    uint64_t carried_last;
    struct raft_config applied_config; /* as of applied */
    uint64_t applied_config_index;
    RING(struct waiting) writes, reads; /* what waits on this group */
    ticket_t turn_read; /* read ticket of this turn, 0: none */
    uint64_t turn_read_index;
    ticket_t last_write;
    struct told_time told;
    struct group_read_index read_index;
    struct incoming *incoming;
    struct index_hash hashes[HASHES_KEPT];
    uint32_t hash_at;
    /* leader: what the replicas say about hash_index */
    uint64_t hash_index;
    uint64_t peer_hash[RAFT_PEERS_MAX];
    uint64_t stale_ns; /* this node is in no configuration that a leader reports, since */
    bool rebalances; /* its last hand-over was a group_rebalance() */
    uint16_t called_by; /* the leader that last asked this replica to take over otherwise, */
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
    uint64_t keys; /* of clients, + 1; 0: not said */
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

/* A member as the log calls it: "n3", "the previous n3" once a replacement has taken the name, or "#7" while this node
 * knows only the number. */
struct member_label {
    char text[80];
};

/* The calls from replicas to their owner. */
struct replica_hooks {
    void (*created)(struct group *group); /* also in the place of one whose data was given up */
    void (*elected)(struct group *group); /* it has begun to lead */
    void (*awaited)(struct group *group); /* it has applied more, and was `awaited` */
    void (*advanced)(struct replica_host *host); /* more of a large transaction is committed */
    /* Of META_RANGE: the data of an entry, committed or not; effects; and that all its data is new. */
    void (*logged)(struct replica_host *host, struct bytes data);
    void (*applied)(struct replica_host *host, struct bytes effects);
    void (*installed)(struct replica_host *host);
    /* The voters that the range shall have; and its keys, for an estimate of its size. */
    uint32_t (*voters_wanted)(const struct group *group);
    uint64_t (*count_keys)(const struct group *group);
    /* Sends a WIRE_HOLD to all other members. False: some are too old to obey it, and nothing was sent. */
    bool (*hold)(struct replica_host *host, struct bytes body);
    bool (*may_pack)(struct replica_host *host); /* all members know WIRE_PACKED */
    bool (*may_send_stored)(struct replica_host *host); /* all members know RANGE_CHUNK_STORED */
    bool (*is_behind)(struct replica_host *host, uint16_t number); /* with its checkpoint */
    struct member_label (*label)(struct replica_host *host, uint16_t number);
};

struct replica_config {
    const struct io *io;
    const struct replica_hooks *hooks;
    const char *name, *version; /* of the node and its program, for the logger */
    uint16_t number; /* of the node */
    uint64_t starts; /* of its folder, this one included */
    uint32_t ranges;
    uint32_t deadline_ms; /* of a ticket */
    uint64_t log_bytes_max;
    size_t memory;
    bool leases;
    /* As in node_config; either may be NULL. */
    void *ctx;
    bool (*settled)(void *ctx, uint16_t range);
    void (*wake)(void *ctx);
};

/* The parts of a host: the files named here change them, others read them. */

/* host.c: what the end of the turn has to look at; ids of groups */
struct host_turn {
    uint16_t *dirty; /* may have something to send to followers */
    uint16_t *reading; /* have reads that wait for a round */
    uint16_t *applying; /* followers that have logged entries, and apply when their write has begun */
    uint32_t dirty_count, reading_count, applying_count;
    size_t patched_bytes; /* of the values that were offered as patches since `applying` was empty */
    /* Followers that no commit needs get their entries in batches (docs/decisions/0090-spare-followers.md). */
    bool has_unsent;
    uint64_t batch_due_ns;
    size_t batch_bytes; /* proposed since the last batch */
};

/* group.c and log.c: what waits for the log */
struct host_log {
    lsn_t durable, trimmed;
    RING(struct durable_mark) marks; /* by LSN */
    RING(struct awaiting_log) awaiting; /* as they came: one may wait longer than it has to */
    /* Writes were refused for want of room, the last then and others since then; by now_mono_ms; 0: none. */
    uint64_t refused_ms, refusing_since_ms;
    lsn_t partial_lsn; /* of the newest ENTRY_PARTIAL */
    uint64_t partial_ms; /* when a write last ended on the way there, by now_mono_ms */
};

/* log.c: entries that are not in the WAL yet */
struct proposal {
    struct group *group;
    struct entry *entry;
};
struct host_proposals {
    ARRAY(struct proposal) all; /* in the order of their proposal */
    size_t bytes; /* of their WAL record */
    size_t memory; /* that they will take in the cache */
};

/* cache.c: entries in memory */
enum { BLOCK_UNIT = 512, BLOCK_SIZES = 32 };
struct host_cache {
    uint64_t read_until_ms; /* see cache_expect_reads() */
    RING(uint16_t) order; /* group ids, one per entry, oldest first */
    size_t bytes, max;
    struct entry *blocks[BLOCK_SIZES]; /* unused, by their room in BLOCK_UNITs; linked by `whole` */
    size_t block_counts[BLOCK_SIZES], block_bytes;
};

/* ticket.c */
struct host_tickets {
    RING(struct ticket_slot) ring;
    ticket_t base; /* the first in the ring; base + ring.count is the next to be given out */
    ARRAY(struct lost_run) lost; /* of those below base, in order: all others are done */
    bool moved;
};

/* wire.c */
struct host_wire {
    struct buffer packed, unpacked; /* the frame that is being sent; that was received */
    ARRAY(struct outbox *) outboxes; /* by node number; NULL: nothing was sent there yet */
    uint64_t unknown[16]; /* kinds that wire_unknown() has logged */
    uint32_t unknown_count;
};

/* catchup.c and its neighbours: followers that are behind, and replicas that are */
struct host_catchup {
    struct list outgoing; /* snapshots being sent: outgoing.c */
    struct list feeds; /* catch-up by log: feed.c */
    uint32_t outgoing_count, incoming_count;
    uint64_t next_id;
    bool checkpointing;
    struct moves moves;
    struct throttle throttle;
};

/* All replicas of a node, and what they share: log, store, clock, tickets and the way to peers. */
struct replica_host {
    struct replica_config config;
    struct engine *engine;
    struct hybrid_clock clock; /* what expiry counts on */
    uint64_t now_ns, now_mono_ms; /* monotonic, of this turn */
    uint64_t ticked_ns;
    uint64_t busy_ns; /* of long commands since then */
    bool failed;
    bool opening; /* the log is replayed: no core is stepped yet */
    bool drafting; /* the owner is putting effects into pending views that no entry has yet */

    uint32_t group_slots; /* ranges + 1; behind them is the group of what is this node's alone */
    struct group **groups; /* NULL: no replica here */
    bool *at_rest; /* by group: needs no ticks until the next group_ready() */
    struct range_report *reports; /* by group; the owner writes them */

    struct host_turn turn;
    struct host_log log;
    struct host_proposals proposals;
    struct host_cache cache;
    struct host_tickets tickets;
    struct host_wire wire;
    struct host_catchup catchup;
    struct past *past; /* past.c's; NULL: nobody has asked lately */
    struct node_cluster_stats stats;
};

/* host.c */
/* Fills a zeroed host, which is `opening`; the owner opens the engine. To be deinitialised after ERR_NOMEM, too. */
enum err host_init(struct replica_host *host, const struct replica_config *config) MUST_CHECK;
void host_deinit(struct replica_host *host);
/* Advances the cores' time to now_ns. */
void host_tick(struct replica_host *host);
/* How long the log's oldest record that is not durable has waited. All ranges share the log. */
uint64_t host_log_stalled_ms(const struct replica_host *host);
/* Returns the name of a member for a log line. */
struct member_label host_label(struct replica_host *host, uint16_t number);
/* At the end of a turn: starts the rounds that its reads wait for; sends followers what they lack. */
void host_start_reads(struct replica_host *host);
void host_send_dirty(struct replica_host *host);
/* After the turn's WAL write has begun: followers apply what their leaders have committed. */
void host_apply_committed(struct replica_host *host);
struct group *group_of(const struct replica_host *host, uint16_t range);
/* This node is the range's only voter, so it commits without any other node. */
static inline bool host_is_sole_voter(const struct replica_host *host, uint16_t range)
{
    const struct group *group = group_of(host, range);
    return group != NULL && raft_is_sole_voter(&group->raft);
}
/* It has what is this node's alone: node_local_range(). */
bool group_is_local(const struct group *group);
/* The first slot from `slot` on whose group is not at rest, also one without a group; group_slots if there is none. */
uint32_t group_awake(const struct replica_host *host, uint32_t slot);
static inline void host_fail(struct replica_host *host, const char *why)
{
    if (!host->failed) log_error(why, "node=%s", host->config.name);
    host->failed = true;
}
uint64_t host_clock_ns(const struct replica_host *host);
/* With leases: the time of Raft's cores at this very moment (now_mono_ms is as old as the last tick). */
uint64_t host_lease_ms(const struct replica_host *host);
/* What is applied comes into the store soon. */
void host_want_checkpoint(struct replica_host *host);

/* group.c: one range's Raft group on this node */
struct group *group_create(
    struct replica_host *host, uint16_t id, const struct raft_restore *restore);
/* The range's group here; an empty one if there was none: it is to have a replica. NULL: no such range, no memory.
 * The local range is accepted, so the caller must check an id that comes from a peer (wire_check()). */
struct group *group_make(struct replica_host *host, uint32_t id);
void group_free(struct group *group);
/* Asserts what must hold between two steps of the core: group_check.c. */
void group_check(struct group *group);

/* Steps of the range's core. Each has done what the core wants when it returns: logged, sent, applied. */

/* Time has passed. False: the core wanted nothing. */
bool group_tick(struct group *group);
/* Proposes an entry, of the present term, to the range that this node leads and serves. Takes the entry, which
 * waits in host->proposals. False: no memory, and the node must fail. */
bool group_propose(struct group *group, struct entry *entry);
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
/* Applies what is committed, unless that is paused. */
void group_apply(struct group *group);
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
/* An entry of effects with at least `room` bytes, for a shared entry or the `whole` of another. NULL: no memory. */
struct entry *cache_new_entry(struct host_cache *cache, size_t size, size_t room);
/* Takes the `whole` from an entry that is applied. */
void group_drop_whole(struct group *group, struct entry *entry);
/* For some seconds, a node without followers keeps old entries too. */
void cache_expect_reads(struct replica_host *host);
/* Frees old entries until the proposals have room. */
void cache_evict(struct replica_host *host);
void cache_deinit(struct host_cache *cache);
void group_on_message(struct replica_host *host, uint16_t from, const struct message *message);
void group_on_append(struct replica_host *host, uint16_t from, const struct message *message);
void group_mark_dirty(struct group *group);
/* Follower: applies up to an entry that a leader has applied, if it has that entry and need not wait for the disk. */
void group_learn_commit(struct group *group, uint64_t index, uint64_t term);
/* Starts the round that this turn's reads wait for. */
void group_start_read(struct group *group);
/* Hands the leadership over, to the most advanced voter if `to` is 0. What is under way is finished first, and
 * what comes meanwhile waits: no client sees an error. False: it cannot start. */
bool group_transfer(struct group *group, uint16_t to);
/* The same, and tells the new leader that it may pass the lead on. */
bool group_rebalance(struct group *group, uint16_t to);
/* Tells the followers of a leader now what is committed. */
void group_send_heartbeats(struct group *group);
/* Tells its peers that this replica lives, and changes nothing. Allowed at any time, also within a transaction. */
void group_send_keepalives(struct group *group);
void groups_on_durable(struct replica_host *host, lsn_t lsn);
void groups_trimmed(struct replica_host *host);
bool group_serves(const struct group *group);
/* One message with as many of the entries as fit it, at least one unless there is none; returns how many. */
uint32_t group_send_run(struct group *group, const struct raft_append *append,
    struct entry *const *entries, uint32_t most);
/* The next entries for a peer; all are in memory. */
void group_send_entries(struct group *group, const struct raft_append *append);

/* partial.c: transactions over several entries */
/* Returns the last index up to `index` that is not inside a transaction. */
uint64_t group_boundary(const struct group *group, uint64_t index);
/* 0: the entry is too old for this replica to know. */
uint64_t group_term_at(const struct group *group, uint64_t index);
/* The entry has effects, and its transaction is complete in the log up to index `upto`. */
bool group_takes_effect(
    const struct group *group, uint64_t term, uint8_t kind, struct bytes data, uint64_t upto);

/* recovery.c: groups from store and log, and what a checkpoint keeps of them */
/* Callbacks of struct engine_config; ctx is the host. */
enum err recovery_on_range(void *ctx, uint16_t range, const struct range_meta *meta) MUST_CHECK;
void recovery_range_meta(void *ctx, uint16_t range, struct range_meta *meta_out);
lsn_t recovery_low_water(void *ctx);
/* Takes the entries or the vote in a record of the log; other records are skipped. */
enum err recovery_replay(struct replica_host *host, const struct wal_record *record) MUST_CHECK;
/* After the last record: applies all that groups with a single voter have. */
enum err recovery_commit_alone(struct replica_host *host) MUST_CHECK;
/* Lets all groups take part. A `founder` first makes those that do not exist, if `create` or it has none. */
enum err recovery_start(struct replica_host *host, bool founder, bool create) MUST_CHECK;

/* carry.c: now and then. Entries that wait for a majority do not keep the log from being trimmed. */
void carry_tick(struct replica_host *host);

/* ticket.c */
ticket_t ticket_new(const struct group *group, uint16_t parts);
void ticket_part_done(struct replica_host *host, ticket_t ticket);
void ticket_fail(struct replica_host *host, ticket_t ticket, enum ticket_state state);
enum ticket_state ticket_outcome(const struct replica_host *host, ticket_t ticket);
void tickets_tick(struct replica_host *host);

/* wire.c: messages to and from peers */
/* Counts something that goes no further. */
void wire_dropped(struct replica_host *host, enum node_drop reason);
/* The same for a kind of something that this program does not know; the log is told of each kind once. */
void wire_unknown(struct replica_host *host, uint16_t from, const char *what, uint32_t kind);
/* The message is about a range that exists, and its body is long enough. If not, it is counted as dropped. */
bool wire_check(struct replica_host *host, const struct message *message, size_t size_min);
/* Room for a message that leaves at the end of the turn; NULL: no memory or no such peer. For
 * bodies that fit a frame. */
uint8_t *wire_add(struct replica_host *host, uint16_t to, enum net_lane lane, enum wire_type type,
    uint32_t group, size_t size);
/* The same, for who writes every byte of it: it is not zeroed. */
uint8_t *wire_reserve(struct replica_host *host, uint16_t to, enum net_lane lane,
    enum wire_type type, uint32_t group, size_t size);
/* The same, but it may wait for something that is urgent, or for a moment; control lane. */
uint8_t *wire_add_lazy(
    struct replica_host *host, uint16_t to, enum wire_type type, uint32_t group, size_t size);
/* Sends a message of any size, `head` and then `body`; in parts if it does not fit. False: it was not sent. */
bool wire_send_pieces(struct replica_host *host, uint16_t to, enum net_lane lane,
    enum wire_type type, uint32_t group, struct bytes head, struct bytes body);
void wire_send(struct replica_host *host, uint16_t to, enum net_lane lane, enum wire_type type,
    uint32_t group, struct bytes body);
/* Sends a message of `count` numbers, 8 bytes each. */
void wire_send_words(struct replica_host *host, uint16_t to, enum net_lane lane,
    enum wire_type type, uint32_t group, const uint64_t *words, size_t count);
/* Sends a frame of the caller's at once: a large message that is kept to be sent again is not copied for that. */
void wire_send_frame(
    struct replica_host *host, uint16_t to, enum net_lane lane, struct bytes frame);
void wire_send_raft(struct replica_host *host, uint16_t group, const struct raft_message *message);
/* Sizes of a raft message, and of what is before a part of a large message. */
enum { WIRE_RAFT_SIZE = 56, WIRE_PART_HEADER = 24 };
void wire_encode_raft(uint8_t *at, const struct raft_message *message);
enum err wire_decode_raft(struct bytes bytes, struct raft_message *message_out) MUST_CHECK;
/* Sends what has collected for a peer; lazy messages alone only with `lazy_too`, when they have waited enough. */
void wire_flush(struct replica_host *host, uint16_t to, bool lazy_too);
/* Makes the next wire_flush() send the lazy messages, too. */
void wire_hurry(struct replica_host *host);
void wire_free(struct replica_host *host);
size_t wire_queued(struct replica_host *host, uint16_t to, enum net_lane lane);

/* log.c */
/* Logs an entry that the core has indexed already, and keeps it. false: no memory (the node fails). */
bool group_log(struct group *group, struct entry *entry);
/* Writes an entry as a part of a WAL_RECORD_ENTRIES; returns where the next one goes. */
uint8_t *group_put_part(const struct group *group, const struct entry *entry, uint8_t *at);
/* For group_propose(). Takes the entry. False: no memory. */
bool proposals_add(struct group *group, struct entry *entry);
/* Adds `size` of its spare bytes to group->proposed, and returns where they begin. */
uint8_t *proposals_extend(struct group *group, size_t size);
/* Before and after a transaction's proposals: logs those that wait, if their record would be large with `size` more
 * bytes, or if one is of the meta range, whose entries the owner reads before they are committed. */
void proposals_make_room(struct replica_host *host, size_t size);
/* Appends all proposals to the WAL as one record. Without memory the node fails. */
void proposals_log(struct replica_host *host);
void proposals_deinit(struct host_proposals *proposals);

/* copies.c: who has a whole copy of a range */
/* Its data is a state that the range once had. */
bool group_readable(const struct group *group);
/* A read of the range's data has failed in this way. */
void copy_note_damage(struct group *group, enum err err);
/* This replica has all that it should: log and data. */
bool copy_is_whole(const struct group *group);
/* Returns the lower half of the term in which this replica follows `leader`, for raft_read_vouched(); 0: it does
 * not. */
uint32_t copy_vouched_term(const struct group *group, uint16_t leader);
/* Leader: the peer has all that was committed a moment ago, or all that it was sent as a spare follower. */
bool copy_of_peer_is_current(const struct group *group, const struct raft_progress *peer);
/* Leader: the peer lives, is current, and has said that its copy is whole. */
bool copy_of_peer_is_whole(const struct group *group, const struct raft_progress *peer);
/* Another voter that is known to have the range whole: what is damaged here can be fetched from there. 0: none. */
uint16_t copy_elsewhere(const struct group *group);

/* catchup.c */
void catchup_on_message(struct replica_host *host, uint16_t from, const struct message *message);
/* The peer needs entries from `index` that are not in memory. */
void catchup_start(struct group *group, const struct raft_append *append);
/* Leader: the peer is a spare follower. The meta range has none, because every node acts on its state. */
static inline bool catchup_may_wait(const struct group *group, uint16_t to)
{
    return group->id != META_RANGE && raft_append_may_wait(&group->raft, to);
}
/* Leader: sends what followers lack; at the end of a turn. Spare followers get it only with `to_all`. */
void catchup_send(struct group *group, bool to_all);
/* Leader: sends a follower its entries now if it lacks some that are applied, also a spare one. */
void catchup_send_applied(struct group *group, uint16_t to);
void catchup_turn(struct replica_host *host);
void catchup_tick(struct replica_host *host);
/* The member (0: this one) has run a long command for `ns`, which the timeouts of snapshots must not count. */
void outgoing_postpone(struct replica_host *host, uint16_t member, uint64_t ns);
void incoming_postpone(struct replica_host *host, uint16_t member, uint64_t ns);
/* Several members may report the same pause, so a time is never moved beyond `most_ns`. */
static inline void time_postpone(uint64_t *time_ns, uint64_t by_ns, uint64_t most_ns)
{
    if (*time_ns < most_ns) *time_ns += by_ns < most_ns - *time_ns ? by_ns : most_ns - *time_ns;
}
/* Moves a past time on by `ns`, but not beyond the present. */
static inline void host_postpone(const struct replica_host *host, uint64_t *time_ns, uint64_t ns)
{
    time_postpone(time_ns, ns, host->now_ns);
}
void catchup_peer_down(struct replica_host *host, uint16_t number);
void catchup_free(struct replica_host *host);
/* Applies committed entries that are on disk only, up to what is in memory. */
enum err catchup_apply_from_log(struct group *group);
lsn_t catchup_keep_after(const struct replica_host *host);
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
void catchup_repair(struct replica_host *host);

#endif
