#include "server/observe/hitters.h"

#include "base/check.h"
#include "base/hash.h"

void sampler_init(struct sampler *sampler, uint64_t seed)
{
    *sampler = (struct sampler){.left = 1, .pick = 1, .block_size = 1};
    prng_init(&sampler->random, seed);
}

uint64_t sampler_take(struct sampler *sampler)
{
    ASSERT(sampler->left == 0);
    uint64_t weight = sampler->block_size, picked = sampler->pick;
    sampler->block_start += weight;
    if (sampler->block_start >= SAMPLER_GRAIN)
        sampler->block_size = sampler->block_start / SAMPLER_GRAIN;
    sampler->pick = sampler->block_start + 1 + prng_below(&sampler->random, sampler->block_size);
    sampler->left = sampler->pick - picked;
    return weight;
}

void hitters_deinit(struct hitters *hitters)
{
    for (size_t i = 0; i < HITTERS_MAX; i++)
        buffer_deinit(&hitters->sets[i / HITTERS_WAYS][i % HITTERS_WAYS].name);
    *hitters = (struct hitters){0};
}

/* Returns the name's place in its set, or HITTERS_WAYS. */
static size_t way_of(const struct hitters *hitters, uint64_t hash)
{
    const struct hitter *set = hitters->sets[hash % HITTERS_SETS];
    size_t way = 0;
    while (way < HITTERS_WAYS && (set[way].hash != hash || set[way].rank == 0))
        way++;
    return way;
}

/* Gives the name the place of lowest rank. It keeps that rank, or else the next new name would push it out again. */
static struct hitter *take_place(struct hitter *set, uint64_t hash, struct bytes name)
{
    struct hitter *lowest = set;
    for (size_t i = 1; i < HITTERS_WAYS; i++) {
        if (set[i].rank < lowest->rank) lowest = &set[i];
    }
    buffer_reset(&lowest->name, SIZE_MAX);
    *lowest = (struct hitter){.hash = hash, .rank = lowest->rank, .name = lowest->name};
    if (buffer_append(&lowest->name, name.at, name.size) == OK) return lowest;
    lowest->rank = 0;
    return NULL;
}

void hitters_add(
    struct hitters *hitters, uint64_t seed, struct bytes name, uint64_t weight, bool writes)
{
    ASSERT(weight > 0);
    uint64_t hash = hash64(seed, name);
    struct hitter *set = hitters->sets[hash % HITTERS_SETS];
    size_t way = way_of(hitters, hash);
    struct hitter *hitter = way < HITTERS_WAYS ? &set[way] : take_place(set, hash, name);
    hitters->total += weight;
    if (hitter == NULL) return;
    hitter->rank += weight;
    hitter->hits.all += weight;
    if (writes) hitter->hits.writes += weight;
}

/* Returns the hits of a name of parts[first] in all parts; nothing if an earlier one has it, and so has told it. */
static struct hits add_up(const struct hitters *parts, size_t count, size_t first, uint64_t hash)
{
    struct hits sum = {0};
    for (size_t i = 0; i < count; i++) {
        size_t way = way_of(&parts[i], hash);
        if (way == HITTERS_WAYS) continue;
        if (i < first) return (struct hits){0};
        const struct hits *hits = &parts[i].sets[hash % HITTERS_SETS][way].hits;
        sum.all += hits->all;
        sum.writes += hits->writes;
    }
    return sum;
}

/* Returns how many there are in `top` afterwards. */
static size_t sort_in(struct hitter_sum *top, size_t count, size_t most, struct hitter_sum sum)
{
    size_t at = count;
    while (at > 0 && sum.hits.all > top[at - 1].hits.all)
        at--;
    if (at == most) return count;
    if (count == most) count--;
    memmove(top + at + 1, top + at, (count - at) * sizeof *top);
    top[at] = sum;
    return count + 1;
}

size_t hitters_top(
    const struct hitters *parts, size_t count, size_t most, struct hitter_sum *top_out)
{
    uint64_t total = 0;
    size_t found = 0;
    for (size_t i = 0; i < count; i++)
        total += parts[i].total;
    for (size_t i = 0; i < count; i++) {
        for (size_t j = 0; j < HITTERS_MAX; j++) {
            const struct hitter *hitter = &parts[i].sets[j / HITTERS_WAYS][j % HITTERS_WAYS];
            if (hitter->rank == 0) continue;
            struct hitter_sum sum = {
                buffer_view(&hitter->name), add_up(parts, count, i, hitter->hash)};
            if (sum.hits.all * HITTERS_MAX >= total) found = sort_in(top_out, found, most, sum);
        }
    }
    return found;
}
