#include <stdlib.h>

#include "modules/leaderless/replica/internal.h"

/* What a range's records add up to is noted beside them and kept with every write. It is made anew from the records
 * where there are none of these notes, as after a restore, or where one is damaged. */

struct sums {
    uint64_t leaves[LEAVES];
    uint64_t counts[NODE_BUCKETS_MAX];
};

static bool add(void *ctx, struct bytes key, const struct value *value)
{
    struct sums *sums = ctx;
    if (key.size < 2 || load_u16_be(key.at) >= NODE_BUCKETS_MAX) return true; /* a note */
    sums->leaves[local_leaf(key)] ^= local_digest(key, value->bytes);
    sums->counts[load_u16_be(key.at)] += local_shows(value->bytes);
    return true;
}

/* Notes what is not noted yet, in as many transactions as it takes: nobody reads it before SUMMED says that it is all.
 * Also on a full disk: without sums nothing can be removed. */
static bool write_note(struct leaderless *leaderless, uint16_t range, uint32_t number, uint64_t sum)
{
    if (local_pending_note(leaderless, range, number) == sum) return true;
    return local_write_note(leaderless, range, number, sum) != 0;
}

static bool write(struct leaderless *leaderless, uint16_t range, const struct sums *sums)
{
    bool done = true;
    for (uint32_t i = 0; i < LEAVES && done; i++)
        done = write_note(leaderless, range, i, sums->leaves[i]);
    for (uint32_t i = 0; i < NODE_BUCKETS_MAX && done; i++)
        done = write_note(leaderless, range, COUNTS + i, sums->counts[i]);
    return done && write_note(leaderless, range, SUMMED, 1);
}

/* Of the pending view, in one turn: nothing is written meanwhile. Damaged records are left out. */
static bool make(struct leaderless *leaderless, uint16_t range)
{
    ASSERT(leaderless->renewal.noted); /* sums without that note stand for the first generation */
    struct node *node = leaderless->node;
    struct sums *sums = calloc(1, sizeof *sums);
    struct node_position position = {.only_range = leaderless->local};
    bool done = false;
    while (sums != NULL && !done) {
        enum err err =
            node_walk(node, NODE_PENDING, range, &position, UINT64_MAX, &done, add, sums);
        if (err != OK && err != ERR_CORRUPT) break;
    }
    done = done && write(leaderless, range, sums);
    free(sums);
    return done;
}

bool sums_are_durable(struct leaderless *leaderless, uint16_t range)
{
    uint64_t note;
    return local_note(leaderless, range, SUMMED, &note) && note == 1;
}

bool sums_ready(struct leaderless *leaderless, uint16_t range)
{
    struct tended *tended = &leaderless->tended[range];
    if (tended->summed) return true;
    /* not before it is noted of what generation the records are: generation_open() */
    if (!node_serves(leaderless->node, leaderless->local) || !leaderless->renewal.noted)
        return false;
    /* sums that are being given up are not made anew before that is durable: sums_are_durable() could not tell */
    tended->summed = sums_are_durable(leaderless, range)
        ? local_pending_note(leaderless, range, SUMMED) == 1
        : make(leaderless, range);
    return tended->summed;
}
