#include "modules/quota/syntax.h"

#include "base/option.h"
#include "base/text.h"

enum { POLICY = QUOTA_MEASURES, NO_PROPERTY };

const char *quota_policy_name(enum quota_policy policy)
{
    static const char *const names[QUOTA_POLICIES] = {"noeviction", "allkeys-lru", "allkeys-lfu",
        "allkeys-random", "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"};
    return names[policy];
}

bool quota_number(struct bytes text, uint64_t *number_out)
{
    char typed[32];
    uint64_t number;
    text_copy(typed, sizeof typed, text);
    if (strlen(typed) != text.size || option_redis_size(typed, &number) != OK || number > INT64_MAX)
        return false;
    *number_out = number;
    return true;
}

static int property_of(struct bytes word)
{
    static const struct {
        const char *word;
        int property;
    } known[] = {{"maxkeys", QUOTA_KEYS}, {"max_keys", QUOTA_KEYS}, {"maxbytes", QUOTA_BYTES},
        {"max_bytes", QUOTA_BYTES}, {"maxmemory", QUOTA_BYTES}, {"eviction", POLICY},
        {"maxmemory-policy", POLICY}};
    for (size_t i = 0; i < sizeof known / sizeof *known; i++) {
        if (bytes_is_word(word, known[i].word)) return known[i].property;
    }
    return NO_PROPERTY;
}

bool quota_is_property(struct bytes property)
{
    return property_of(property) != NO_PROPERTY;
}

static const char *take_policy(struct bucket_quota *quota, struct bytes value)
{
    for (enum quota_policy policy = QUOTA_NOEVICTION; policy < QUOTA_POLICIES; policy++) {
        if (!bytes_is_word(value, quota_policy_name(policy))) continue;
        quota->policy = (uint8_t)policy;
        return NULL;
    }
    return "the policy of eviction is one of noeviction, allkeys-lru, allkeys-lfu, allkeys-random, "
           "volatile-lru, volatile-lfu, volatile-random and volatile-ttl";
}

const char *quota_wish_take(struct quota_wish *wish, struct bytes property, struct bytes value)
{
    int which = property_of(property);
    uint64_t number;
    if (which == NO_PROPERTY) return "a quota has MAXKEYS, MAXBYTES and EVICTION";
    if ((wish->given >> which & 1) != 0) return "a part of the quota was given twice";
    wish->given |= (uint8_t)(1 << which);
    if (which == POLICY) return take_policy(&wish->quota, value);
    if (!quota_number(value, &number) || number > QUOTA_MAX)
        return "a quota is a number up to 2^50, such as 5000 or 64mb; 0 is none";
    wish->quota.most.of[which] = (int64_t)number;
    return NULL;
}
