#ifndef CLUSTER_MAP_BUCKET_RECORD_H
#define CLUSTER_MAP_BUCKET_RECORD_H

#include "base/bytes.h"
#include "base/stored.h"

/* The settings of a bucket, and the two records of range 0 that store them. Pure; base only. */

/* ---- the quota, which modules/quota enforces (docs/QUOTAS.md) ---- */

enum quota_measure { QUOTA_KEYS, QUOTA_BYTES, QUOTA_MEASURES };

struct quota_amount {
    int64_t of[QUOTA_MEASURES];
};

/* No limit is higher, so sums over all ranges stay far from the end of their type. */
#define QUOTA_MAX (INT64_C(1) << 50)

enum quota_policy {
    QUOTA_NOEVICTION,
    QUOTA_ALLKEYS_LRU,
    QUOTA_ALLKEYS_LFU,
    QUOTA_ALLKEYS_RANDOM,
    QUOTA_VOLATILE_LRU, /* from here on: only keys that expire */
    QUOTA_VOLATILE_LFU,
    QUOTA_VOLATILE_RANDOM,
    QUOTA_VOLATILE_TTL,
    QUOTA_POLICIES
};

/* All zero: the bucket has never had a quota. */
struct bucket_quota {
    struct quota_amount most; /* the limits; 0: none */
    uint32_t serial; /* counts its changes */
    uint8_t policy; /* enum quota_policy */
};

/* A requested change of a quota. The fields that are not `given` stay as they are. */
enum { QUOTA_GIVES_POLICY = 1 << QUOTA_MEASURES, QUOTA_GIVES_ALL = 2 * QUOTA_GIVES_POLICY - 1 };
struct quota_wish {
    struct bucket_quota quota;
    uint8_t given; /* a bit for each measure, and one for the policy */
};

static inline bool quota_limits(const struct bucket_quota *quota)
{
    return (quota->most.of[QUOTA_KEYS] | quota->most.of[QUOTA_BYTES]) != 0;
}

/* Returns whether the quota has a limit, or an eviction policy for a later limit. */
static inline bool quota_is_set(const struct bucket_quota *quota)
{
    return quota_limits(quota) || quota->policy != QUOTA_NOEVICTION;
}

static inline bool quota_evicts(const struct bucket_quota *quota)
{
    return quota->policy != QUOTA_NOEVICTION && quota_limits(quota);
}

static inline void quota_add(struct quota_amount *sum, struct quota_amount more, int64_t times)
{
    for (int i = 0; i < QUOTA_MEASURES; i++)
        sum->of[i] += more.of[i] * times;
}

/* Applies the requested fields to the quota, and advances its serial number. */
void quota_wish_apply(const struct quota_wish *wish, struct bucket_quota *quota);

/* u64 keys, u64 bytes, u32 serial, u8 policy. Its key is META_QUOTA_PREFIX and the bucket's id in decimal. */
enum { QUOTA_RECORD_SIZE = 21 };
void quota_encode(const struct bucket_quota *quota, uint8_t at[QUOTA_RECORD_SIZE]);
/* False: the record is malformed. */
bool quota_decode(struct bytes record, struct bucket_quota *quota_out);
/* Like quota_decode(), for a key of range 0 and its value. Ids are below `id_end`. */
bool quota_decode_entry(struct bytes key, struct bytes value, uint32_t id_end, uint16_t *id_out,
    struct bucket_quota *quota_out);

/* ---- the kind of bucket ---- */

enum bucket_mode { BUCKET_LEADER, BUCKET_DIRECTORY, BUCKET_QUORUM, BUCKET_GOSSIP };

static inline bool bucket_mode_is_leaderless(enum bucket_mode mode)
{
    return mode == BUCKET_QUORUM || mode == BUCKET_GOSSIP;
}

enum {
    BUCKET_RECORD_LAYOUT = 57,
    BUCKET_RECORD_MAX = 59
}; /* with a layout; with its source, too */

enum layout_wish { LAYOUT_AUTO, LAYOUT_SPREAD, LAYOUT_TOGETHER, LAYOUT_WISHES };
enum regroup_failure { REGROUP_NO_FAILURE, REGROUP_TOO_LARGE, REGROUP_NO_ROOM, REGROUP_FAILURES };
enum { SLOT_SPREAD = 0xffff }; /* instead of a slot: each key has its own */

/* What regrouping (cluster/node/buckets/regroup.h) has done to a bucket, and is doing. */
struct bucket_layout {
    uint8_t wish; /* enum layout_wish */
    uint8_t failure; /* enum regroup_failure: why the last attempt was given up */
    bool flipped; /* the live records are stored under the staged numbers, and vice versa */
    uint32_t switched; /* the layout clock at the last switch; 0: there was none */
    uint64_t
        version_base; /* added to stored versions, so that none repeats after a switch or restore */
    /* The running attempt: */
    uint32_t attempt; /* the layout clock when it began; 0: there is none */
    uint16_t to_slot;
    uint16_t source; /* the named bucket whose keys replace this one's; 0: it keeps its own */
    uint64_t bytes, copied; /* estimated; and done, as of about a second ago */
    uint64_t limit; /* of `copied`, for a gather that commands wait for; else 0 */
};

/* Client buckets, a bit for each. */
struct bucket_set {
    uint8_t bits[NODE_BUCKETS_MAX / 8];
};

static inline void bucket_set_add(struct bucket_set *set, uint16_t bucket)
{
    set->bits[bucket / 8] |= (uint8_t)(1u << bucket % 8);
}

static inline bool bucket_set_has(const struct bucket_set *set, uint16_t bucket)
{
    return (set->bits[bucket / 8] >> bucket % 8 & 1) != 0;
}

static inline bool bucket_set_has_all(const struct bucket_set *set, const struct bucket_set *part)
{
    uint8_t missing = 0;
    for (size_t i = 0; i < sizeof set->bits; i++)
        missing |= (uint8_t)(part->bits[i] & ~set->bits[i]);
    return missing == 0;
}

static inline bool bucket_set_is_empty(const struct bucket_set *set)
{
    return bucket_set_has_all(&(struct bucket_set){0}, set);
}

struct bucket_settings {
    uint8_t mode; /* enum bucket_mode */
    uint8_t policy, tree; /* of a directory; modules/directory/own/own.h has the values */
    bool together; /* colocated: all keys have the hash slot `slot` */
    uint16_t slot; /* chosen by range 0 */
    struct bucket_layout layout;
    struct bucket_quota quota; /* stored in a record of its own */
};

/* Returns whether the bucket was gathered from its creation, and no layout was chosen since. That first switch is tick
 * 1 of the layout clock, and any other switch is later. */
static inline bool bucket_has_initial_layout(const struct bucket_settings *settings)
{
    return settings->together && settings->layout.wish == LAYOUT_AUTO &&
        settings->layout.switched <= 1;
}

/* u16 id; unless it is a plain one: u8 mode, u8 policy, u8 tree; if it is colocated or closed: u8 together, u16 slot,
 * u32 closing; if it was given a layout or regrouped: the fields of struct bucket_layout, in their order. */
struct bucket_record {
    uint16_t id;
    struct bucket_settings settings;
    uint32_t closing; /* the id of its freeze (together.c of the node); 0: the bucket is open */
};

/* Returns the size. Uses the shortest form that fits, because older programs know only the short forms. */
size_t bucket_record_encode(const struct bucket_record *record, uint8_t at[BUCKET_RECORD_MAX]);
/* False: the record is malformed. */
bool bucket_record_decode(struct bytes value, struct bucket_record *record_out);

/* ---- databases ----
 *
 * A database is a bucket whose name is a number. The first NODE_BUCKETS_NUMBERED have that number as their id. A
 * further one gets a free id. Its name is stored and sent with a prefix, so older releases take it for a named
 * bucket. */

enum { DATABASES_MAX = NODE_BUCKETS_MAX };

/* False: the name is not that of a database. */
bool database_of_name(struct bytes name, uint16_t *database_out);
/* Returns the name that clients see, which is a part of `stored`. */
struct bytes bucket_shown_name(struct bytes stored);
/* Returns what precedes this name where it is stored or sent; usually nothing. */
const char *bucket_name_prefix(struct bytes name);

/* ---- a data range's records in REGROUP_BUCKET ----
 *
 *   u16 bucket               -> u32 attempt, u16 stored number of the staged keys
 *   u16 bucket | u16 source  -> u32 attempt, u64 bytes of its effects that are staged */

enum { STAGING_ENTERED_SIZE = 6, STAGING_BATCH_SIZE = 12 };

/* Returns the bucket that an attempt copies into. It has no owner if the record is not of the first form. */
struct stored_bucket staging_record_target(struct bytes value);
/* Makes the record belong to no attempt. */
void staging_record_reset(uint8_t *value, size_t size);

#endif
