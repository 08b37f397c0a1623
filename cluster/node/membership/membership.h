#ifndef CLUSTER_NODE_MEMBERSHIP_MEMBERSHIP_H
#define CLUSTER_NODE_MEMBERSHIP_MEMBERSHIP_H

#include "cluster/map/move_settings.h"
#include "cluster/node/node.h"

/* Members, the placement of ranges, and the operator's changes to both. */

struct node_request; /* cluster/node/rpc/request.h */

/* ---- the cluster as this node knows it ---- */

/* What is wrong with a member. */
enum {
    NODE_DAMAGED = 1, /* stored data fails its checksum */
    NODE_WAS_DAMAGED = 2, /* some data has failed its checksum since the member started */
    NODE_STALLED = 4, /* a WAL write has taken longer than the request deadline */
    NODE_TLS_UNTIMELY = 8, /* shifted left by an enum tls_part: that part is not valid now */
    NODE_BROKEN = 64, /* the scrub has found a broken collection */
    NODE_SATURATED = 128, /* its event loop needs most of a core */
    NODE_BEHIND = 256, /* engine_is_behind() */
    NODE_PACES_FOR_CHECKPOINT = 512, /* it has slowed writers within the last seconds */
    NODE_PACES_FOR_REPLICA = 1024,
    NODE_LIMIT_HIT = 1 << 11, /* times 1 to 7: the limit that its clients keep hitting */
    NODE_FOLLOWER_STOPPED = 1 << 14, /* buckets follow a Redis, but `duramen follow` does not run */
    NODE_FOLLOWER_STALLED = 1 << 15, /* it runs, but does not keep up */
    NODE_CROSSSLOT = 1 << 16, /* times a bucket's id plus 1: it refuses commands of that bucket */
};
enum { NODE_TLS_PARTS = 3 };
/* Returns the NODE_PACES_ flags of this node. */
uint32_t node_pacing(const struct node *node);

/* The load that a member has reported for about the last second. All zero: it has not reported yet. */
struct node_load {
    uint64_t disk_free, disk_total; /* bytes, of the file system that has its data */
    uint64_t store_bytes; /* in use in the storage back end */
    uint64_t memory_bytes; /* resident, without the page cache; 0: its version does not report it */
    uint64_t machine_memory; /* of its machine or container; 0: likewise */
    uint32_t troubles; /* NODE_DAMAGED, ... */
    uint32_t commands_per_second; /* of its own clients, wherever they run */
    /* From a command's arrival to its last byte's departure, in microseconds; the commands of one delivery are one. */
    uint32_t p50_us, p99_us;
    uint32_t jobs; /* queued on that member */
    uint64_t hints; /* records of buckets of mode gossip that other replicas have not confirmed */
    uint32_t tls_expires_s[NODE_TLS_PARTS]; /* Unix time, by enum tls_part; 0: none */
    uint16_t gathered_bucket; /* the largest gathered bucket of which it has a replica, */
    uint64_t gathered_bytes; /* and its estimated size; 0: there is none */
    struct node_settings {
        uint8_t replicas; /* 0: the setting is not given */
        uint16_t ignored; /* 12 bits, for settings not in force: server/observe/ignored.c */
        uint16_t databases; /* 0: its version does not report its settings */
        uint32_t replace_after_s, forget_after_s;
    } settings;
};

/* What a spread bucket does to a command that depends on several ranges: exec/call/crossings.h. */
enum crossing { CROSSING_REFUSED, CROSSING_SPLIT, CROSSING_REORDERED, CROSSINGS };

/* What a member's clients do in a bucket, each second; without those of other members. */
enum { NODE_BUSY_MAX = 16 };
struct node_busy {
    uint16_t bucket;
    uint32_t reads, writes, errors;
    uint64_t crossings[CROSSINGS]; /* totals, not rates */
};

static inline bool busy_has_crossings(const struct node_busy *busy)
{
    const uint64_t *counts = busy->crossings;
    return (counts[CROSSING_REFUSED] | counts[CROSSING_SPLIT] | counts[CROSSING_REORDERED]) != 0;
}

enum node_state { NODE_STATE_ALIVE, NODE_STATE_SUSPECT, NODE_STATE_DEAD, NODE_STATE_LEFT };
struct node_member {
    uint16_t number;
    enum node_state state;
    uint16_t weight; /* in hundredths */
    uint64_t starts; /* of its data directory, according to the member table */
    struct release program; /* all zero: not reported */
    char name[64];
    char peer[NODE_TEXT_MAX], resp[NODE_TEXT_MAX], http[NODE_TEXT_MAX], zone[64];
    char tls_resp[NODE_TEXT_MAX], tls_http[NODE_TEXT_MAX], sentinel[NODE_TEXT_MAX]; /* "": none */
    char peer_ip[NODE_TEXT_MAX]; /* as in node_config; "": none */
    struct node_load load; /* all zero: no recent report */
};
/* Returns how many there are; fills at most `max`. */
uint32_t node_members(const struct node *node, struct node_member *out, uint32_t max);
/* How many nodes have ever joined, as far as this one knows. */
uint16_t node_joined(const struct node *node);
/* Returns whether the number is that of a member that is not being removed or replaced. */
bool node_member_stays(const struct node *node, uint16_t number);
/* How a member is doing, as this node sees it; *load_out is all zero without a recent report. */
enum node_state node_member_state(
    const struct node *node, uint16_t number, struct node_load *load_out);
/* Sets this node's load, about once a second. The node sends it to the other members. */
void node_set_load(struct node *node, const struct node_load *load);
/* Like node_set_load(), for the rates of up to NODE_BUSY_MAX buckets that its clients use most. */
void node_set_busy(struct node *node, const struct node_busy *buckets, uint32_t count);
/* Returns a bucket's rates, summed over the reports of all members. */
struct node_busy node_busy(const struct node *node, uint16_t bucket);
/* Sum of node_load.hints, over all live members. */
uint64_t node_hints(const struct node *node);
const char *node_member_name(const struct node *node, uint16_t number); /* NULL: unknown */
/* Where a member takes RESP clients and peers, "host:port" or "off"; the texts live until the node's next turn. False:
 * there is no such member. `tls`: for clients with TLS. */
bool node_member_addresses(const struct node *node, uint16_t number, bool tls,
    const char **resp_out, const char **peer_out);
/* This node's own number. */
uint16_t node_number(const struct node *node);
/* Whether the member is this node, or is alive and connected to it. */
bool node_reaches(const struct node *node, uint16_t number);
/* Returns whether a long command may be delaying that member's messages, or has done so within the last second. */
bool node_was_delayed_by(const struct node *node, uint16_t number);
/* Returns the member that should lead the range according to the placement; 0: unknown. */
uint16_t node_preferred_leader(const struct node *node, uint16_t range);
/* Returns the configured number of replicas of each range. */
uint32_t node_replicas(const struct node *node);
/* `member replicas` has set that number, so the members' settings do not count. */
bool node_replicas_commanded(const struct node *node);
/* The member table here is current enough to have this start of this node. */
bool node_is_announced(const struct node *node);
/* The cluster has dropped this node's number, because its first start took too long. The node has never had a replica,
 * so the caller closes it, and joins again with the same data directory. */
bool node_is_dropped(const struct node *node);
/* Returns this node's copy of range 0, which begins with its u64 index; empty if it has never needed one. It is valid
 * until the next turn. */
struct bytes node_table_copy(const struct node *node);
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
/* Returns the range's leader as this node knows it; 0: unknown. If this node's replica was removed from the
 * group, that is the member that reports itself as the leader. */
uint16_t node_range_leader(const struct node *node, uint16_t range);

/* Lists the moves to replicas that lack their range, in the whole cluster. Returns their number, and fills at most
 * `max`. During a partition the list has only the moves that this node knows of. */
uint32_t node_moves(const struct node *node, struct node_move *out, uint32_t max);
/* The moves that this node sends, and the settings that apply to them. */
struct node_moving {
    uint16_t self; /* the sender in what node_moves() says of them, which is first there */
    struct move_settings settings;
    uint64_t
        rate; /* at present, bytes a second: less than settings.rate while clients would suffer; 0: no limit */
    uint64_t finished, bytes; /* since the node was opened */
};
void node_moving(const struct node *node, struct node_moving *out);
/* The path of a key's requests from this node. */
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

/* A range's voters, in the configuration that this replica has applied. */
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
/* Sends `head` and `body` as one message to another member's node_config.told. It may get lost. Both
 * are copied once, into the frame that goes to the kernel. */
void node_tell(struct node *node, uint16_t to, struct bytes head, struct bytes body);

/* Counts since the node was opened. */
void node_cluster_stats(const struct node *node, struct node_cluster_stats *out);

/* ---- operator's changes: any node takes them; reply is one sentence, ok says which kind ---- */

enum node_admin {
    NODE_MEMBER_REMOVE,
    NODE_MEMBER_REPLACE,
    NODE_LEADER_TRANSFER,
    NODE_MOVES_CHANGE,
    NODE_BACKUP_VERIFIED, /* name: empty, BACKUP_RETIRED, or the age in ms of a continuous backup */
    NODE_MEMBER_REPLICAS, /* name: the number */
    NODE_MASTER_CHECK, /* only cluster/node/membership/master.c sends it */
};
#define BACKUP_RETIRED "retired" /* the continuous backup was stopped for good */
/* From LEVEL_LARGE on, this prefix of the age says that the backup's command can read strings in pages. */
#define BACKUP_READS_PAGES "+"
/* The final replies to NODE_LEADER_TRANSFER, as all releases begin them. After others, ask the range again. */
#define TRANSFER_DONE "it leads already"
#define TRANSFER_NO_REPLICA "that member has no complete copy of the range"
/* name: of a member. LEADER_TRANSFER: all ranges move to it (range 0xffff) or one range. MOVES_CHANGE: name is
 * what is to change (move_settings_change()). done()
 * gets a reply whose first byte is '+' (done) or '-' (refused, the rest says why). */
enum err node_admin_start(struct node *node, struct node_request *request, enum node_admin what,
    const char *name, uint16_t range) MUST_CHECK;

/* For a planned stop: transfers every leadership and the role of the Sentinels' master, and lets running requests
 * finish. Call it until it returns true (done, or nothing to transfer) or the caller times out. */
bool node_hand_over(struct node *node);

/* Whether this member is being removed and all its replicas have moved. The process should then reply to its clients,
 * call node_leave(), and exit. Until then it stays in the member table. */
bool node_may_leave(const struct node *node);
void node_leave(struct node *node);

#endif
