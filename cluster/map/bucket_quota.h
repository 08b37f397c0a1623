#ifndef CLUSTER_MAP_BUCKET_QUOTA_H
#define CLUSTER_MAP_BUCKET_QUOTA_H

#include "base/bytes.h"

/* How much a bucket may have and what happens then (docs/QUOTAS.md), in words and as a record. Pure; base only. */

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

/* All zero: it never had one. */
struct bucket_quota {
    struct quota_amount most; /* 0: any */
    uint32_t serial; /* counts its changes */
    uint8_t policy; /* enum quota_policy */
};

/* What somebody wants of a quota: the parts that are not `given` stay as they are. */
enum { QUOTA_GIVES_POLICY = 1 << QUOTA_MEASURES, QUOTA_GIVES_ALL = 2 * QUOTA_GIVES_POLICY - 1 };
struct quota_wish {
    struct bucket_quota quota;
    uint8_t given; /* a bit for each measure, and one for the policy */
};

static inline bool quota_limits(const struct bucket_quota *quota)
{
    return (quota->most.of[QUOTA_KEYS] | quota->most.of[QUOTA_BYTES]) != 0;
}

/* It limits, or has a policy for when it will. */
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

/* "keys", "bytes"; and Redis' name of a policy. */
const char *quota_measure_name(enum quota_measure measure);
const char *quota_policy_name(enum quota_policy policy);
/* A number with a unit as Redis writes them: 32mb (or 32MiB) is 32 * 2^20, and 32m is 32 millions. */
bool quota_number(struct bytes text, uint64_t *number_out);

/* It is MAXKEYS, MAXBYTES or EVICTION, or another spelling of these. */
bool quota_is_property(struct bytes property);
/* Takes the value of such a property. Returns what is wrong with it, or NULL. */
const char *quota_wish_take(struct quota_wish *wish, struct bytes property, struct bytes value);
/* Gives the quota the parts that are wished, and its next serial number. */
void quota_wish_apply(const struct quota_wish *wish, struct bucket_quota *quota);

/* u64 keys, u64 bytes, u32 serial, u8 policy. Its key is META_QUOTA_PREFIX and the bucket's id in decimal. */
enum { QUOTA_RECORD_SIZE = 21 };
void quota_encode(const struct bucket_quota *quota, uint8_t at[QUOTA_RECORD_SIZE]);
/* False: it is no such record. */
bool quota_decode(struct bytes record, struct bucket_quota *quota_out);
/* The same for a key of range 0 and its value. Ids are below `id_end`. */
bool quota_decode_entry(struct bytes key, struct bytes value, uint32_t id_end, uint16_t *id_out,
    struct bucket_quota *quota_out);

#endif
