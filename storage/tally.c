#include "storage/tally.h"

#include <stdlib.h>

#include "base/check.h"

void tally_init(struct tally *tally, uint32_t ranges)
{
    *tally = (struct tally){.ranges = ranges};
}

/* Returns the first bucket from this one on that has numbers; above UINT16_MAX: there is none. */
static uint32_t next_used(const struct tally *tally, uint32_t bucket)
{
    while (bucket <= UINT16_MAX && tally_find(tally, bucket) == NULL)
        bucket += tally->blocks[bucket / TALLY_BLOCK] != NULL ? 1 : TALLY_BLOCK;
    return bucket;
}

void tally_deinit(struct tally *tally)
{
    for (uint32_t i = next_used(tally, 0); i <= UINT16_MAX; i = next_used(tally, i + 1))
        free(tally_find(tally, i));
    for (size_t i = 0; i < sizeof tally->blocks / sizeof *tally->blocks; i++)
        free(tally->blocks[i]);
    tally_init(tally, tally->ranges);
}

/* Not inlined, because tally_bucket() is on the path of every write. */
__attribute__((noinline)) static int64_t *add_bucket(struct tally *tally, uint16_t bucket)
{
    int64_t ***block = &tally->blocks[bucket / TALLY_BLOCK];
    if (*block == NULL) {
        *block = calloc(TALLY_BLOCK, sizeof **block);
        if (*block == NULL) return NULL;
        tally->bytes += TALLY_BLOCK * sizeof **block;
    }
    int64_t *keys = calloc(tally->ranges, sizeof *keys);
    if (keys != NULL) tally->bytes += tally->ranges * sizeof *keys;
    (*block)[bucket % TALLY_BLOCK] = keys;
    return keys;
}

int64_t *tally_bucket(struct tally *tally, uint16_t bucket)
{
    int64_t *keys = tally_find(tally, bucket);
    return keys != NULL ? keys : add_bucket(tally, bucket);
}

enum err tally_add(struct tally *tally, const struct tally *other)
{
    ASSERT(tally->ranges == other->ranges);
    enum err err = OK;
    for (uint32_t i = next_used(other, 0); i <= UINT16_MAX; i = next_used(other, i + 1)) {
        int64_t *keys = tally_bucket(tally, (uint16_t)i);
        for (uint32_t range = 0; range < tally->ranges && keys != NULL; range++)
            keys[range] += tally_find(other, i)[range];
        if (keys == NULL) err = ERR_NOMEM;
    }
    return err;
}

void tally_drop(struct tally *tally, uint16_t range)
{
    for (uint32_t i = next_used(tally, 0); i <= UINT16_MAX; i = next_used(tally, i + 1))
        tally_find(tally, i)[range] = 0;
}
