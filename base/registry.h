#ifndef BASE_REGISTRY_H
#define BASE_REGISTRY_H

#include <stdint.h>

/* The registry of the numbers and keys that reach the disk or the wire and that several modules share. To allocate
 * one, add a line to its list. A collision does not compile: registry_check() turns each list into the cases of a
 * switch. A released value must never change or be reused. docs/formats describes the data behind each value.
 *
 * In the lists, ONE(name, number) allocates a number, and BLOCK(name, first, count) allocates consecutive numbers,
 * from `name` up to but not including name_END. */

#define REGISTRY_ONE(name, number) name = (number),
#define REGISTRY_BLOCK(name, first, count) name = (first), name##_END = (first) + (count),

/* clang-format off */

/* ---- buckets ---- */

enum {
    NODE_BUCKETS_NUMBERED = 16, /* Redis' numbered databases; the client buckets above them have names */
    NODE_BUCKETS_MAX = 1024, /* client buckets have ids below this; all other buckets are hidden */
    NODE_BUCKETS_DUE = 4096, /* from this id on an expired record is kept, and node_config.due is called for it */
};

/* A BLOCK has one hidden bucket for each client bucket: add the client bucket's id. */
#define REGISTRY_HIDDEN_BUCKETS(ONE, BLOCK) \
    ONE(ONCE_BUCKET, 1024) /* replies kept for DURAMEN.ONCE */ \
    ONE(OWN_LANE_BUCKET, 1025) /* directory mode: messages between ranges */ \
    ONE(JOB_TEXT_BUCKET, 1026) /* job sources, by name */ \
    ONE(JOB_ENDED_BUCKET, 1027) /* results of submitted jobs, by id */ \
    ONE(SCRIPT_BUCKET, 1032) /* Lua scripts */ \
    ONE(LIBRARY_BUCKET, 1033) /* Lua function libraries */ \
    ONE(RECEIPT_BUCKET, 1034) /* dedup records of forwarded writes */ \
    ONE(FLUSH_ALL_BUCKET, 1036) /* always empty: clearing it marks a log entry as part of a FLUSHALL */ \
    ONE(NUMBERS_BUCKET, 1088) /* generations of bucket ids */ \
    ONE(USE_BUCKET, 1089) /* usage counters of buckets with a quota */ \
    ONE(REGROUP_BUCKET, 1090) /* the regroupings that a range takes part in */ \
    ONE(MIGRATION_BUCKET, 1091) /* the state of an import, or of following a Redis */ \
    BLOCK(NODE_PART_BUCKETS, 2048, NODE_BUCKETS_MAX) /* pages of large values */ \
    BLOCK(NODE_CHARGE_BUCKETS, 3072, NODE_BUCKETS_MAX) /* quotas: sizes of stored replies and jobs */ \
    BLOCK(NODE_VERTEX_BUCKETS, 4096, NODE_BUCKETS_MAX) /* directory mode: vertex records */ \
    BLOCK(NODE_HOME_BUCKETS, 5120, NODE_BUCKETS_MAX) /* directory mode: home records */ \
    ONE(JOB_WAITING_BUCKET, 6144) /* submitted jobs that have not run yet */ \
    BLOCK(NODE_CHORE_BUCKETS, 7168, NODE_BUCKETS_MAX) /* deferred work on collections: GC, field expiry */ \
    BLOCK(NODE_SIZE_BUCKETS, 8192, NODE_BUCKETS_MAX) /* quotas: sizes of large collections */ \
    BLOCK(NODE_STAGED, 16384, NODE_BUCKETS_MAX) /* the staging area of a regrouping: its keys, */ \
    BLOCK(NODE_STAGED_PARTS, NODE_STAGED + NODE_PART_BUCKETS, NODE_BUCKETS_MAX) /* pages */ \
    BLOCK(NODE_STAGED_CHORES, NODE_STAGED + NODE_CHORE_BUCKETS, NODE_BUCKETS_MAX) /* and chores */

enum { REGISTRY_HIDDEN_BUCKETS(REGISTRY_ONE, REGISTRY_BLOCK) };

/* ---- the meta range ---- */

/* Range 0 holds the cluster's metadata instead of client keys, in two buckets. */
enum { META_RANGE = 0 };
enum { META_BUCKET = 0, MEMBER_BUCKET = 1 };

/* KEY(name, word) is the key "word". PREFIX(name, word) is "word/", followed by a name or a number. */
#define REGISTRY_META_KEYS(KEY, PREFIX) \
    /* in META_BUCKET */ \
    PREFIX(META_BUCKET_PREFIX, bucket) /* a bucket, by name or id */ \
    PREFIX(META_DROPPED_PREFIX, dropped) /* the id of a dropped bucket */ \
    PREFIX(META_QUOTA_PREFIX, quota) /* a bucket's quota, by id */ \
    PREFIX(META_USER_PREFIX, user) /* an ACL user, by name */ \
    KEY(META_USERS_KEY, users) /* the version of the set of users */ \
    KEY(META_CLOSINGS_KEY, closings) /* the layout clock: counts changes of where buckets have their keys */ \
    KEY(META_SWITCHED_KEY, switched) /* the time of the last switch of a regrouping */ \
    KEY(META_MARKED_KEY, marked) /* the buckets that a single node gathers before it grows */ \
    /* in MEMBER_BUCKET */ \
    PREFIX(META_NODE_PREFIX, node) /* a member, by number */ \
    PREFIX(META_PROGRAM_PREFIX, program) /* a member's version and protocols, by number */ \
    KEY(META_CLUSTER_KEY, cluster) /* the next member number and the replication factor */ \
    KEY(META_LEVEL_KEY, level) /* the cluster's protocol level */ \
    KEY(META_PLACEMENT_KEY, placement) /* the replicas of each range */ \
    KEY(META_MOVES_KEY, moves) /* settings for moving replicas */ \
    KEY(META_BACKUP_KEY, backup) /* the last backup */ \
    KEY(META_RESTORABLE_KEY, restorable) /* the newest moment of a continuous backup */

#define REGISTRY_KEY(name, word) static const char name[] = #word;
#define REGISTRY_PREFIX(name, word) static const char name[] = #word "/";
REGISTRY_META_KEYS(REGISTRY_KEY, REGISTRY_PREFIX)

/* ---- messages between nodes ---- */

/* The values of message.type. */
#define REGISTRY_WIRE_TYPES(ONE) \
    ONE(WIRE_RAFT, 1) /* a Raft message without entries */ \
    ONE(WIRE_APPEND, 2) /* AppendEntries */ \
    ONE(WIRE_PART, 3) /* a fragment of a message larger than a frame */ \
    ONE(WIRE_REQUEST, 4) /* an RPC; its body has an enum forward_kind */ \
    ONE(WIRE_REPLY, 5) \
    ONE(WIRE_SWIM, 6) /* the failure detector */ \
    ONE(WIRE_JOIN, 7) \
    ONE(WIRE_JOIN_REPLY, 8) \
    ONE(WIRE_ANNOUNCE, 9) /* a restarted member announces its addresses */ \
    ONE(WIRE_REPORT, 10) /* a leader reports the state of its range */ \
    ONE(WIRE_HASH, 11) /* a replica's rolling hash at an index */ \
    ONE(WIRE_REFETCH, 12) /* leader to replica: the replica's data has diverged */ \
    ONE(WIRE_SNAPSHOT_WANTED, 13) /* replica to leader */ \
    ONE(WIRE_SNAPSHOT_BEGIN, 14) \
    ONE(WIRE_SNAPSHOT_CHUNK, 15) \
    ONE(WIRE_SNAPSHOT_ACK, 16) \
    ONE(WIRE_SNAPSHOT_END, 17) \
    ONE(WIRE_SNAPSHOT_DONE, 18) \
    ONE(WIRE_ADDRESS, 19) /* a leader's address, for a member whose member table is stale */ \
    ONE(WIRE_CONFIRMED, 20) /* reply to WIRE_ANNOUNCE, with the indexes that the member had acknowledged */ \
    ONE(WIRE_MEND, 21) /* replica to leader: a value fails its checksum */ \
    ONE(WIRE_LOAD, 22) /* a member's load and health */ \
    ONE(WIRE_TABLE_WANTED, 23) /* a member without a replica of the meta range asks for the member table */ \
    ONE(WIRE_TABLE, 24) \
    ONE(WIRE_DIGEST_WANTED, 25) /* such a member asks for the state of all ranges and members */ \
    ONE(WIRE_DIGEST, 26) \
    ONE(WIRE_MOVES, 27) /* a leader reports the snapshots that it is sending */ \
    ONE(WIRE_RING, 28) /* lookups and maintenance of the ring */ \
    ONE(WIRE_BACKUP, 29) \
    ONE(WIRE_TOLD, 30) /* node_tell(); the first byte is listed below */ \
    ONE(WIRE_STOPPING, 31) /* the sender is shutting down and takes no more requests */ \
    ONE(WIRE_STAY, 32) /* control of requests that are blocked at the leader */ \
    ONE(WIRE_HOLD, 33) /* throttles client writes, so that a replica can catch up */ \
    ONE(WIRE_PACKED, 34) /* several small messages: cluster/net/packing.h */

enum wire_type { REGISTRY_WIRE_TYPES(REGISTRY_ONE) WIRE_TYPES };

/* The first byte of a node_tell() message selects the module that receives it. */
#define REGISTRY_TELL_WORDS(ONE, BLOCK) \
    BLOCK(LEADERLESS_WORDS, 0, 64) /* leaderless modes */ \
    ONE(PUBSUB_WORD, 64) \
    ONE(USERS_WORD, 65) /* new versions of the ACL users */ \
    ONE(QUOTA_WORD, 66) \
    ONE(CURSOR_WORD, 80) /* cursors of scans */ \
    ONE(SECRET_WORD, 96) /* rotation of the cluster secret */ \
    BLOCK(ERRAND_WORDS, 128, 128) /* executables that run on another node */

enum { REGISTRY_TELL_WORDS(REGISTRY_ONE, REGISTRY_BLOCK) };

/* The kinds of RPC between nodes. Their bodies are described with forward_put_head(). */
#define REGISTRY_REQUEST_KINDS(ONE) \
    ONE(FORWARD_COMMAND, 1) \
    ONE(FORWARD_EXEC, 2) \
    ONE(FORWARD_WATCH, 3) \
    ONE(FORWARD_KEY, 4) /* versioned key operations of protocol 1 */ \
    ONE(FORWARD_COUNT, 5) \
    ONE(FORWARD_KEYS, 6) \
    ONE(FORWARD_RANDOM, 7) \
    ONE(FORWARD_CLEAR, 8) \
    ONE(FORWARD_PAGE, 9) \
    ONE(FORWARD_BUCKET, 10) \
    ONE(FORWARD_BATCH, 11) /* pipelined commands */ \
    ONE(FORWARD_FILL, 12) /* online restore */ \
    ONE(FORWARD_OWN, 13) /* directory mode: ownership of a key */ \
    ONE(FORWARD_CHANNEL, 14) /* directory mode: messages between ranges */ \
    ONE(FORWARD_NEW_KEY, 15) /* directory mode: a command for a key that has had no owner */ \
    ONE(FORWARD_JOB, 16) \
    ONE(FORWARD_TOGETHER, 17) \
    ONE(FORWARD_WAIT, 18) /* a blocking command */ \
    ONE(FORWARD_CATALOG, 19) /* Lua scripts and libraries */ \
    ONE(FORWARD_CHANGES, 20) /* changefeeds */ \
    ONE(FORWARD_SIGNED, 21) /* envelope: u64 author of the writes, then another body */ \
    ONE(FORWARD_USERS, 22) \
    ONE(FORWARD_QUOTA, 23) \
    ONE(FORWARD_AS_USER, 24) /* envelope: the user's owner text, rules and address, then another body */ \
    ONE(FORWARD_LAYOUT, 25) /* measures buckets, and changes their layouts */ \
    ONE(FORWARD_REGROUP, 26) /* asks a range how far its part of a regrouping is */ \
    ONE(FORWARD_STAGE, 27) /* a batch of records for a staging area */ \
    ONE(FORWARD_LOG, 28) /* committed entries, for a continuous backup */

enum forward_kind { REGISTRY_REQUEST_KINDS(REGISTRY_ONE) FORWARD_KIND_LAST = FORWARD_LOG };

/* Notes for the client's node precede the RESP reply to a forwarded command, in this order. */
#define REGISTRY_REPLY_NOTES(ONE) \
    ONE(NOTE_MOVED, '`') /* with a u32 layout clock, in the place of any reply: NODE_MOVED */ \
    ONE(NOTE_SCRIPT_ERROR, '?') /* answer.script_error */ \
    ONE(NOTE_READ_NOTHING, '&') /* a tracked client's script has read no key */ \
    ONE(NOTE_DERIVED, '^') /* followed by a text: further keys that the command has read */ \
    ONE(NOTE_DENIALS, '/') /* followed by a text: a script's permission errors, for ACL LOG */ \
    ONE(NOTE_MESSAGES, '@') /* followed by a text: pub/sub messages to publish */

enum { REGISTRY_REPLY_NOTES(REGISTRY_ONE) };

/* ---- the check for collisions ---- */

#define REGISTRY_CASE(name, number) case name:
#define REGISTRY_CASES(name, first, count) case name ... name##_END - 1:
#define REGISTRY_WORD(name, word) registry_key_##word,

/* Never called. The cases written here are the values that a list must not use. */
static inline void registry_check(int number)
{
    enum { REGISTRY_META_KEYS(REGISTRY_WORD, REGISTRY_WORD) };
    switch (number) {
    case 0 ... NODE_BUCKETS_MAX - 1: case UINT16_MAX ... INT32_MAX: /* UINT16_MAX means all buckets, or none */
    REGISTRY_HIDDEN_BUCKETS(REGISTRY_CASE, REGISTRY_CASES) break;
    }
    switch (number) {
    case 0: case WIRE_TYPES ... INT32_MAX:
    REGISTRY_WIRE_TYPES(REGISTRY_CASE) break;
    }
    switch (number) {
    case UINT8_MAX + 1 ... INT32_MAX:
    REGISTRY_TELL_WORDS(REGISTRY_CASE, REGISTRY_CASES) break;
    }
    switch (number) {
    case 0: case FORWARD_KIND_LAST + 1 ... INT32_MAX:
    REGISTRY_REQUEST_KINDS(REGISTRY_CASE) break;
    }
    switch (number) { /* the first bytes of RESP replies */
    case '+': case '-': case ':': case '$': case '*': case '_': case ',': case '#':
    case '!': case '=': case '(': case '%': case '~': case '|': case '>':
    REGISTRY_REPLY_NOTES(REGISTRY_CASE) break;
    }
}

/* clang-format on */

#endif
