#include "modules/quota/evict.h"

#include <stdlib.h>

#include "base/hash.h"
#include "cluster/node/buckets/usage.h"
#include "cluster/node/read/prefetch.h"
#include "modules/pubsub/messages.h"

/* A tree has no random keys, so a hand goes round all keys that this node leads, range by range, some for each
 * eviction. The coldest that it has seen wait in a pool, as in Redis.
 *
 * Neighbours are alike: all of "session:" may be hot. So the hand goes further while the pool has nothing that is half
 * as cold as what is usually evicted, and gets used to warmer keys only when several long searches have found no
 * others. In a gathered bucket a run of hot keys can be far longer than a search. So markers take samples too, which
 * jump to a random key now and then. They walk in between, so that their pages can be read ahead.
 *
 * A node that begins to lead a range has not seen its uses. So its keys are as if just used, and those that are hot are
 * used again before their turn comes. Frequencies take longer to grow, so the other replicas are told when one does. */

enum {
    POOL = 16,
    SAMPLES = 5,
    MARKERS = 16,
    JUMP_EVERY = 3 * MARKERS + 1, /* samples, so that the markers jump in turn */
    WALKS_MAX = 64, /* for one sample: a walk over expired keys sees none */
    SEARCH_MAX = 256, /* keys that one search looks at */
    SEARCHES_IN_VAIN = 8,
    FRUITLESS_MAX = 1 << 16, /* keys without an expiry, one after the other: then none has one */
    NEWS_MAX = 64 << 10, /* bytes; further ones are not told */
};

struct candidate {
    struct buffer key;
    uint64_t hash, rank;
    int64_t expires_ms;
    uint16_t range; /* 0: the place is free */
    bool fresh; /* it was used in this turn */
};

struct evictor {
    struct op_host *host;
    struct heat *heat;
    const struct ledger *ledger;
    uint16_t bucket;
    uint64_t seed; /* of hashes: the same on all nodes */
    struct buffer news; /* u64 hash, u8 frequency: of each that has risen */
    struct candidate pool[POOL], *chosen;
    uint64_t usual; /* rank of what was evicted lately */
    uint32_t in_vain;
    uint64_t seen, fruitless; /* keys: in this search; since one could be evicted */
    struct node_position hand, markers[MARKERS];
    uint64_t marker_turns;
};

struct evictor *evictor_new(
    struct op_host *host, struct heat *heat, const struct ledger *ledger, uint16_t bucket)
{
    struct evictor *evictor = calloc(1, sizeof *evictor);
    if (evictor == NULL) return NULL;
    evictor->host = host;
    evictor->heat = heat;
    evictor->ledger = ledger;
    evictor->bucket = bucket;
    evictor->seed = hash64(bucket, bytes_of_text(node_cluster_id(host->node)));
    evictor->hand.only_range = ledger->first;
    evictor->hand.keys_only = true;
    return evictor;
}

void evictor_free(struct evictor *evictor)
{
    if (evictor == NULL) return;
    for (int i = 0; i < POOL; i++)
        buffer_deinit(&evictor->pool[i].key);
    buffer_deinit(&evictor->news);
    free(evictor);
}

static uint8_t policy_of(const struct evictor *evictor)
{
    return evictor->ledger->quota.policy;
}

static bool is_random(const struct evictor *evictor)
{
    return policy_of(evictor) == QUOTA_ALLKEYS_RANDOM ||
        policy_of(evictor) == QUOTA_VOLATILE_RANDOM;
}

static uint64_t hash_of(const struct evictor *evictor, struct bytes key)
{
    return hash64(evictor->seed, key);
}

static struct heat_use use_of(const struct evictor *evictor, uint16_t range, uint64_t hash)
{
    uint64_t since_ns = ledger_range(evictor->ledger, range)->since_ns;
    return heat_of(evictor->heat, hash, since_ns, op_turn_ns(evictor->host));
}

/* ---- the pool ---- */

static uint64_t rank_of(
    const struct evictor *evictor, uint16_t range, uint64_t hash, int64_t expires_ms)
{
    if (is_random(evictor)) return op_random(evictor->host, UINT32_MAX) + 1;
    if (policy_of(evictor) == QUOTA_VOLATILE_TTL)
        return heat_rank_by_expiry(expires_ms - node_now_ms(evictor->host->node));
    return heat_rank(use_of(evictor, range, hash), policy_counts_uses(policy_of(evictor)));
}

static bool may_go(const struct evictor *evictor, const struct value *value)
{
    return value->expires_ms != 0 || !policy_is_volatile(policy_of(evictor));
}

static void offer(struct evictor *evictor, uint16_t range, struct bytes key, int64_t expires_ms)
{
    uint64_t hash = hash_of(evictor, key), rank = rank_of(evictor, range, hash, expires_ms);
    struct candidate *warmest = evictor->pool;
    evictor->fruitless = 0;
    for (struct candidate *each = evictor->pool; each < evictor->pool + POOL; each++) {
        if (each->range != 0 && each->hash == hash) return;
        if (each->rank < warmest->rank) warmest = each;
    }
    if (rank <= warmest->rank) return;
    buffer_reset(&warmest->key, KEY_SIZE_SHORT);
    bool kept = buffer_append(&warmest->key, key.at, key.size) == OK;
    *warmest = (struct candidate){warmest->key, hash, kept ? rank : 0, expires_ms, kept ? range : 0,
        use_of(evictor, range, hash).idle_ns == 0};
}

static void drop(struct candidate *candidate)
{
    candidate->range = 0;
    candidate->rank = 0;
}

static bool look(const struct evictor *evictor, uint16_t range, struct bytes key, struct value *out)
{
    struct node *node = evictor->host->node;
    return node_serves(node, range) &&
        node_get_header(node, NODE_PENDING, range, evictor->bucket, key, out) == OK &&
        may_go(evictor, out);
}

/* A new key may have the lowest frequency of all, or the soonest expiry, and would be evicted by its own write. */
static bool goes_before(const struct candidate *one, const struct candidate *other)
{
    if (one->range == 0 || other->range == 0) return one->range != 0;
    return one->fresh == other->fresh ? one->rank > other->rank : other->fresh;
}

/* The coldest that is still as it was seen; NULL: there is none. */
static struct candidate *coldest(struct evictor *evictor)
{
    for (;;) {
        struct candidate *best = evictor->pool;
        struct value value;
        for (struct candidate *each = best; each < evictor->pool + POOL; each++) {
            if (goes_before(each, best)) best = each;
        }
        if (best->range == 0) return NULL;
        if (look(evictor, best->range, buffer_view(&best->key), &value) &&
            value.expires_ms == best->expires_ms)
            return best;
        drop(best);
    }
}

/* ---- the hand ---- */

static bool visit_at_marker(void *ctx, struct bytes key, const struct value *value)
{
    struct evictor *evictor = ctx;
    if (may_go(evictor, value)) offer(evictor, evictor->hand.only_range, key, value->expires_ms);
    return true;
}

static bool visit(void *ctx, struct bytes key, const struct value *value)
{
    struct evictor *evictor = ctx;
    evictor->seen++;
    evictor->fruitless++;
    return visit_at_marker(evictor, key, value);
}

enum { SAMPLES_AHEAD = 256 }; /* keys whose disk reads start early: a write cannot wait for them */

/* False: it has seen no key. */
static bool sample(struct evictor *evictor)
{
    const struct ledger *ledger = evictor->ledger;
    struct node *node = evictor->host->node;
    struct node_position *hand = &evictor->hand;
    uint64_t before = evictor->seen;
    for (int ranges = ledger->last - ledger->first + 2, walks = 0;
        ranges > 0 && walks < WALKS_MAX && evictor->seen < before + SAMPLES;) {
        struct quota_amount use = {0};
        bool done = true;
        if (node_serves(node, hand->only_range))
            (void)node_use(node, hand->only_range, evictor->bucket, &use);
        if (use.of[QUOTA_KEYS] > 0) {
            (void)node_prefetch_walk(node, evictor->bucket, hand, SAMPLES_AHEAD);
            enum err err = node_walk(
                node, NODE_PENDING, evictor->bucket, hand, SAMPLES, &done, visit, evictor);
            done = done || (err != OK && err != ERR_CORRUPT);
        }
        walks += !done;
        if (!done) continue;
        ranges--;
        hand->only_range = hand->only_range == ledger->last ? ledger->first : hand->only_range + 1;
        hand->range = 0;
    }
    return evictor->seen > before;
}

/* For a bucket with one range. */
static void sample_at_marker(struct evictor *evictor)
{
    uint16_t range = evictor->hand.only_range;
    struct node_position *marker = &evictor->markers[++evictor->marker_turns % MARKERS];
    if (marker->only_range != range || evictor->marker_turns % JUMP_EVERY == 0) {
        *marker = node_random_position(
            evictor->host->node, range, evictor->bucket, op_random(evictor->host, UINT64_MAX));
    }
    bool done;
    (void)node_prefetch_walk(evictor->host->node, evictor->bucket, marker, SAMPLES_AHEAD);
    if (node_walk(evictor->host->node, NODE_PENDING, evictor->bucket, marker, SAMPLES, &done,
            visit_at_marker, evictor) != OK ||
        done)
        marker->range = 0;
}

static bool is_usual(const struct evictor *evictor, const struct candidate *candidate)
{
    return candidate != NULL &&
        (is_random(evictor) ||
            (evictor->usual != 0 && heat_is_as_cold(candidate->rank, evictor->usual, 2)));
}

uint64_t evictor_search(struct evictor *evictor)
{
    /* the ledger counts a range's writes at once, but a range that was just won only in the next turn */
    int64_t own = evictor->ledger->own_count > 0 ? evictor->ledger->own.of[QUOTA_KEYS] : 0;
    uint64_t keys = own > 0 ? (uint64_t)own : 0;
    bool barren = evictor->fruitless >= (keys < FRUITLESS_MAX ? keys : FRUITLESS_MAX);
    uint64_t most = barren ? SAMPLES : keys < SEARCH_MAX ? keys : SEARCH_MAX;
    evictor->chosen = NULL;
    evictor->seen = 0;
    if (keys == 0) return 0;
    for (struct candidate *each = evictor->pool; each < evictor->pool + POOL; each++) {
        if (each->range == 0) continue;
        each->rank = rank_of(evictor, each->range, each->hash, each->expires_ms);
        each->fresh = use_of(evictor, each->range, each->hash).idle_ns == 0;
    }
    for (bool goes_on = true; goes_on;) {
        goes_on = sample(evictor) && evictor->seen < most;
        if (goes_on && evictor->ledger->first == evictor->ledger->last) sample_at_marker(evictor);
        evictor->chosen = coldest(evictor);
        goes_on = goes_on && !is_usual(evictor, evictor->chosen);
    }
    if (evictor->chosen == NULL) return barren || evictor->fruitless >= keys ? 0 : 1;
    /* chance favours no node but that which has more than its share */
    return is_random(evictor) ? keys * POOL / evictor->ledger->own_count + 1
                              : evictor->chosen->rank;
}

/* ---- keys ---- */

static uint16_t range_of(const struct evictor *evictor, struct bytes key)
{
    const struct ledger *ledger = evictor->ledger;
    if (ledger->first == ledger->last) return ledger->first;
    return node_range_of(evictor->host->node, evictor->bucket, key);
}

void evictor_touch(struct evictor *evictor, struct bytes key, bool written)
{
    struct value value;
    uint64_t hash = hash_of(evictor, key);
    bool counts = policy_counts_uses(policy_of(evictor));
    /* a batch that was cut short is run twice */
    bool repeats = written && counts &&
        heat_of(evictor->heat, hash, 0, op_turn_ns(evictor->host)).idle_ns == 0;
    uint8_t risen =
        repeats ? 0 : heat_touch(evictor->heat, hash, counts, op_turn_ns(evictor->host));
    if (counts && risen != 0 && evictor->news.size < NEWS_MAX) {
        codec_put_u64(&evictor->news, hash);
        codec_put_u8(&evictor->news, risen);
    }
    if (!written || !policy_is_volatile(policy_of(evictor))) return;
    /* the hand may be far from the few that expire */
    uint16_t range = range_of(evictor, key);
    if (look(evictor, range, key, &value)) offer(evictor, range, key, value.expires_ms);
}

struct heat_use evictor_use_of(const struct evictor *evictor, struct bytes key)
{
    return use_of(evictor, range_of(evictor, key), hash_of(evictor, key));
}

struct buffer *evictor_news(struct evictor *evictor)
{
    return &evictor->news;
}

void evictor_learn(struct evictor *evictor, struct codec_reader *news)
{
    for (;;) {
        uint64_t hash = codec_get_u64(news);
        uint8_t frequency = codec_get_u8(news);
        if (news->failed) return;
        heat_learn(evictor->heat, hash, frequency, op_turn_ns(evictor->host));
    }
}

static void get_used_to(struct evictor *evictor, const struct candidate *victim)
{
    enum { MEMORY = 8 };
    bool saw_all = (int64_t)evictor->seen >= evictor->ledger->own.of[QUOTA_KEYS];
    if (is_usual(evictor, victim) && heat_is_as_cold(evictor->usual, victim->rank, 2)) {
        evictor->usual = (evictor->usual * (MEMORY - 1) + victim->rank) / MEMORY;
    } else if (victim->rank > evictor->usual || saw_all || evictor->in_vain == SEARCHES_IN_VAIN) {
        evictor->usual = victim->rank;
    } else {
        evictor->in_vain++;
        return;
    }
    evictor->in_vain = 0;
}

bool evictor_evict(struct evictor *evictor, struct eviction *eviction_out)
{
    enum { ROOM = 4 * KEY_SIZE_MAX };
    struct op_host *host = evictor->host;
    struct candidate *victim = evictor->chosen;
    struct value value;
    if (victim == NULL || node_admit_removal(host->node, ROOM) != OK) return false;
    if (node_bucket_lock(host->node, evictor->bucket) != NODE_UNLOCKED) return false;
    struct bytes key = buffer_view(&victim->key);
    if (!look(evictor, victim->range, key, &value)) return false;
    *eviction_out = (struct eviction){.range = victim->range,
        .large = (value.flags & VALUE_LARGE) != 0 && value.bytes.size >= VALUE_ID_SIZE};
    if (eviction_out->large) (void)chore_deleted_key(value.bytes.at, eviction_out->chore);
    get_used_to(evictor, victim);
    node_txn_begin(host->node);
    if (!node_delete_in(host->node, victim->range, evictor->bucket, key)) {
        node_txn_abort(host->node);
        return false;
    }
    outbox_notify(host, NOTIFY_EVICTED, "evicted", evictor->bucket, key);
    (void)node_txn_commit(host->node); /* if it comes to nothing, the next leader evicts */
    drop(victim);
    evictor->chosen = NULL;
    return true;
}
