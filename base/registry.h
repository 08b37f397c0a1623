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
    NODE_BUCKETS_NUMBERED = 16, /* the databases whose number is their id */
    NODE_BUCKETS_MAX = 1024, /* client buckets have ids below this; all other buckets are hidden */
    NODE_BUCKETS_DUE = 4096, /* from this id on an expired record is kept, and node_config.due is called for it */
    NODE_STAGED = 16384, /* the staged numbers begin here; only base/stored.h computes with it */
};

/* The kinds of records in the data ranges, and what each path does with them. base/stored.h explains the columns. A
 * SHARED kind has one bucket. An OWNED kind has one for each client bucket: add the client bucket's id.
 *
 *                                              restore
 *                                     backup   offline  online   regroup  flush    export     format */
#define REGISTRY_RECORDS(SHARED, OWNED) \
    /* the clients' keys */ \
    OWNED(NODE_KEY_BUCKETS, 0,         COPY,    COPY,    COPY,    MOVE,    CLEAR,   KEYS,      2) \
    /* replies kept for DURAMEN.ONCE */ \
    SHARED(ONCE_BUCKET, 1024,          COPY,    COPY,    COPY,    SHARE,   KEEP,    SKIP,      2) \
    /* directory mode: messages between ranges */ \
    SHARED(OWN_LANE_BUCKET, 1025,      COPY,    COPY,    UNWRAP,  STAY,    KEEP,    KEYS,      4) \
    /* job sources, by name */ \
    SHARED(JOB_TEXT_BUCKET, 1026,      COPY,    COPY,    COPY,    STAY,    KEEP,    SKIP,      4) \
    /* results of submitted jobs, by id */ \
    SHARED(JOB_ENDED_BUCKET, 1027,     COPY,    COPY,    COPY,    STAY,    KEEP,    SKIP,      4) \
    /* Lua scripts */ \
    SHARED(SCRIPT_BUCKET, 1032,        COPY,    COPY,    SKIP,    STAY,    KEEP,    SKIP,      5) \
    /* Lua function libraries */ \
    SHARED(LIBRARY_BUCKET, 1033,       COPY,    COPY,    COPY,    STAY,    KEEP,    FUNCTIONS, 5) \
    /* dedup records of forwarded writes; they name nodes that a restored cluster does not have */ \
    SHARED(RECEIPT_BUCKET, 1034,       SKIP,    SKIP,    SKIP,    STAY,    KEEP,    SKIP,      5) \
    /* always empty: clearing it marks a log entry as part of a FLUSHALL */ \
    SHARED(FLUSH_ALL_BUCKET, 1036,     SKIP,    SKIP,    SKIP,    STAY,    KEEP,    SKIP,      5) \
    /* always empty: a delete in it carries a string for changefeeds */ \
    SHARED(FEED_COPY_BUCKET, 1037,     SKIP,    SKIP,    SKIP,    STAY,    KEEP,    SKIP,      5) \
    /* the NUMBERS_ keys below */ \
    SHARED(NUMBERS_BUCKET, 1088,       COPY,    COPY,    SKIP,    STAY,    KEEP,    SKIP,      4) \
    /* usage counters of buckets with a quota */ \
    SHARED(USE_BUCKET, 1089,           COPY,    COPY,    SKIP,    RECOUNT, RECOUNT, SKIP,      7) \
    /* the regroupings that a range takes part in */ \
    SHARED(REGROUP_BUCKET, 1090,       COPY,    RESET,   SKIP,    STAY,    KEEP,    SKIP,      7) \
    /* the state of an import, or of following a Redis */ \
    SHARED(MIGRATION_BUCKET, 1091,     COPY,    COPY,    SKIP,    STAY,    KEEP,    CHECK,     7) \
    /* pages of large values */ \
    OWNED(NODE_PART_BUCKETS, 2048,     COPY,    COPY,    COPY,    MOVE,    CLEAR,   PAGES,     5) \
    /* quotas: sizes of stored replies and jobs */ \
    OWNED(NODE_CHARGE_BUCKETS, 3072,   COPY,    COPY,    SKIP,    STAY,    KEEP,    SKIP,      7) \
    /* directory mode: vertex records */ \
    OWNED(NODE_VERTEX_BUCKETS, 4096,   COPY,    COPY,    SKIP,    STAY,    KEEP,    SKIP,      4) \
    /* directory mode: home records */ \
    OWNED(NODE_HOME_BUCKETS, 5120,     COPY,    COPY,    SKIP,    STAY,    KEEP,    SKIP,      4) \
    /* submitted jobs that have not run yet */ \
    SHARED(JOB_WAITING_BUCKET, 6144,   COPY,    COPY,    LAST,    STAY,    KEEP,    SKIP,      4) \
    /* deferred work on collections: GC, field expiry */ \
    OWNED(NODE_CHORE_BUCKETS, 7168,    COPY,    COPY,    LAST,    MOVE,    CLEAR,   SKIP,      5) \
    /* quotas: sizes of large collections */ \
    OWNED(NODE_SIZE_BUCKETS, 8192,     COPY,    COPY,    SKIP,    RECOUNT, RECOUNT, SKIP,      7)

#define REGISTRY_KIND(name, number, ...) name = (number),
enum { REGISTRY_RECORDS(REGISTRY_KIND, REGISTRY_KIND) };

#define NUMBERS_GENERATION_KEY "generation" /* the generation of bucket ids that the range's keys have */
#define NUMBERS_CLOSINGS_KEY "closings" /* the newest layout clock that the range has acted on */
#define NUMBERS_FENCE_PREFIX "fence/" /* and a u16 bucket: node_regroup_fence_index() */
#define NUMBERS_WHOLE_PREFIX "whole/" /* and a u16 bucket, and a key prefix: cluster/node/backup/whole_values.c */
#define NUMBERS_LEVEL_KEY "level" /* the highest protocol level that the range's values have needed */

/* ---- types of values ---- */

/* docs/ADDING-A-TYPE.md explains the columns. A MODULE row is a type that Redis has in a module.
 *
 *       constant   number  stem   name       level  command and arguments that show a value      module */
#define REGISTRY_VALUE_TYPES(TYPE, MODULE) \
    TYPE(TYPE_STRING,  0,  string, "string",     1,  "get", "") \
    TYPE(TYPE_SET,     1,  set,    "set",        4,  "smembers", "") \
    TYPE(TYPE_HASH,    3,  hash,   "hash",       4,  "hgetall", "") \
    TYPE(TYPE_LIST,    4,  list,   "list",       4,  "lrange", "0 -1") \
    TYPE(TYPE_ZSET,    5,  zset,   "zset",       4,  "zrange", "0 -1 withscores") \
    TYPE(TYPE_STREAM,  6,  stream, "stream",     4,  "xrange", "- +") \
    MODULE(TYPE_JSON,  7,  json,   "ReJSON-RL",  8,  "json.get", "",                              "ReJSON") \
    MODULE(TYPE_BLOOM, 8,  bloom,  "MBbloom--",  8,  "bf.info", "",                               "bf")

#define REGISTRY_NOTHING(...)

/* TYPE_RECORD is only in backups: a replica's record of a key without a leader. */
enum { TYPE_RECORD = 2, REGISTRY_VALUE_TYPES(REGISTRY_KIND, REGISTRY_KIND) TYPE_COUNT };

/* ---- the meta range ---- */

/* Range 0 holds the cluster's metadata instead of client keys, in two buckets. */
enum { META_RANGE = 0 };
enum { META_BUCKET = 0, MEMBER_BUCKET = 1 };

/* KEY(name, word) is the key "word". PREFIX(name, word) is "word/", followed by a name or a number. The further
 * columns are the bucket, and the last three fields of struct stored_meta: offline restore, online restore, format.
 * A backup has all these keys. Regrouping, flush and export copy and remove none. */
#define REGISTRY_META_KEYS(KEY, PREFIX) \
    PREFIX(META_BUCKET_PREFIX, bucket, META, COPY, COPY, 2) /* a bucket, by name or id */ \
    PREFIX(META_DROPPED_PREFIX, dropped, META, COPY, SKIP, 2) /* the id of a dropped bucket */ \
    PREFIX(META_QUOTA_PREFIX, quota, META, COPY, COPY, 2) /* a bucket's quota, by id */ \
    PREFIX(META_USER_PREFIX, user, META, COPY, COPY, 6) /* an ACL user, by name */ \
    KEY(META_USERS_KEY, users, META, COPY, SKIP, 6) /* the version of the set of users */ \
    KEY(META_CLOSINGS_KEY, closings, META, COPY, SKIP, 2) /* the layout clock: counts changes of layouts */ \
    KEY(META_SWITCHED_KEY, switched, META, SKIP, SKIP, 2) /* the time of the last switch of a regrouping */ \
    KEY(META_VERSIONS_KEY, versions, META, COPY, SKIP, 2) /* after a restore: the version base of new buckets */ \
    KEY(META_MARKED_KEY, marked, META, COPY, COPY, 2) /* the buckets to gather before a second node joins */ \
    PREFIX(META_NODE_PREFIX, node, MEMBER, SKIP, SKIP, 2) /* a member, by number */ \
    PREFIX(META_PROGRAM_PREFIX, program, MEMBER, SKIP, SKIP, 2) /* a member's version, by number */ \
    KEY(META_CLUSTER_KEY, cluster, MEMBER, SKIP, SKIP, 2) /* next member number, replication factor */ \
    KEY(META_COMMANDED_KEY, commanded, MEMBER, SKIP, SKIP, 2) /* present once `member replicas` has run */ \
    KEY(META_LEVEL_KEY, level, MEMBER, COPY, SKIP, 5) /* the cluster's protocol level */ \
    KEY(META_PLACEMENT_KEY, placement, MEMBER, SKIP, SKIP, 2) /* the replicas of each range */ \
    KEY(META_MOVES_KEY, moves, MEMBER, COPY, SKIP, 2) /* settings for moving replicas */ \
    KEY(META_MASTER_KEY, master, MEMBER, SKIP, SKIP, 2) /* the member that Sentinels name */ \
    KEY(META_BACKUP_KEY, backup, MEMBER, SKIP, SKIP, 2) /* the last backup */ \
    KEY(META_RESTORABLE_KEY, restorable, MEMBER, SKIP, SKIP, 2) /* a continuous backup's newest moment */

#define REGISTRY_KEY(name, word, ...) static const char name[] = #word;
#define REGISTRY_PREFIX(name, word, ...) static const char name[] = #word "/";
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
    ONE(WIRE_PACKED, 34) /* several small messages: cluster/net/packing.h */ \
    ONE(WIRE_MOVED, 35) /* a member at a new address asks whether its data directory is current */ \
    ONE(WIRE_MOVED_REPLY, 36) \
    ONE(WIRE_WORKING, 37) /* the sender is at a long command or transfer: cluster/node/keepalive.c */ \
    ONE(WIRE_KILL, 38) /* SCRIPT KILL */ \
    ONE(WIRE_READ_INDEX, 39) /* a follower asks how far the leader has applied: cluster/node/read/read_index.c */ \
    ONE(WIRE_READ_INDEX_REPLY, 40)

enum wire_type { REGISTRY_WIRE_TYPES(REGISTRY_ONE) WIRE_TYPES };

/* The first byte of a node_tell() message selects the module that receives it. */
#define REGISTRY_TELL_WORDS(ONE, BLOCK) \
    BLOCK(LEADERLESS_WORDS, 0, 64) /* leaderless modes */ \
    ONE(PUBSUB_WORD, 64) \
    ONE(USERS_WORD, 65) /* new versions of the ACL users */ \
    ONE(QUOTA_WORD, 66) \
    ONE(SENTINEL_WORD, 67) /* names of services that clients have asked for */ \
    ONE(DRAIN_WORD, 68) /* which members intend to stop */ \
    ONE(CURSOR_WORD, 80) /* cursors of scans */ \
    ONE(SHARED_WORD, 88) /* settings for all members, and counts of expiry and eviction */ \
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
    ONE(FORWARD_LOG, 28) /* committed entries, for a continuous backup */ \
    ONE(FORWARD_EXEC_ALL, 29) /* FORWARD_EXEC with a FLUSHALL, which an older leader must refuse as a whole */ \
    ONE(FORWARD_WRITTEN, 30) /* searches the WAL for a write of a watched key */ \
    ONE(FORWARD_RECLAIM, 31) /* takes the ids of empty databases back */ \
    ONE(FORWARD_STATS, 32) /* envelope: u32 slow log threshold in us, then another body; exec/call/stats.h */ \
    ONE(FORWARD_REPLICAS, 33) /* counts the replicas that have an entry, for WAIT */ \
    ONE(FORWARD_AFTER, 34) /* envelope: a text with the sender's pub/sub position, then another body */

enum forward_kind { REGISTRY_REQUEST_KINDS(REGISTRY_ONE) FORWARD_KIND_LAST = FORWARD_AFTER };

/* Notes for the client's node precede the RESP reply to a forwarded command, in this order. */
#define REGISTRY_REPLY_NOTES(ONE) \
    ONE(NOTE_MOVED, '`') /* with a u32 layout clock, in the place of any reply: NODE_MOVED */ \
    ONE(NOTE_TIME, '<') /* with u64 ns, alone before the reply to a FORWARD_PART */ \
    ONE(NOTE_SCRIPT_ERROR, '?') /* answer.script_error */ \
    ONE(NOTE_READ_NOTHING, '&') /* a tracked client's script has read no key */ \
    ONE(NOTE_DERIVED, '^') /* followed by a text: further keys that the command has read */ \
    ONE(NOTE_DENIALS, '/') /* followed by a text: a script's permission errors, for ACL LOG */ \
    ONE(NOTE_MESSAGES, '@') /* followed by a text: pub/sub messages to publish */

enum { REGISTRY_REPLY_NOTES(REGISTRY_ONE) };

/* ---- the check for collisions ---- */

#define REGISTRY_CASE(name, ...) case name:
#define REGISTRY_CASES(name, first, count) case name ... name##_END - 1:
#define REGISTRY_OWNED_CASES(name, ...) case name ... (name) + NODE_BUCKETS_MAX - 1:
#define REGISTRY_WORD(name, word, ...) registry_key_##word,

/* Never called. The cases written here are the values that a list must not use. */
static inline void registry_check(int number)
{
    enum { REGISTRY_META_KEYS(REGISTRY_WORD, REGISTRY_WORD) };
    switch (number) {
    case NODE_STAGED ... INT32_MAX:
    REGISTRY_RECORDS(REGISTRY_CASE, REGISTRY_OWNED_CASES) break;
    }
    switch (number) { /* sets of types are masks of 32 bits */
    case TYPE_RECORD: case 32 ... INT32_MAX:
    REGISTRY_VALUE_TYPES(REGISTRY_CASE, REGISTRY_CASE) break;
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
