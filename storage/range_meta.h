#ifndef STORAGE_RANGE_META_H
#define STORAGE_RANGE_META_H

#include "base/bytes.h"
#include "base/err.h"

/* What the bottom store has of a replicated range besides its data: which entries are in the data, and the state of the
 * range's Raft group at that time. Written in the transaction that completes
 * the range's part of a checkpoint or of an installed snapshot. Pure codec (docs/formats/store.md). */

enum { RANGE_META_CONFIG_MAX = 256, RANGE_META_BYTES_MAX = 96 + RANGE_META_CONFIG_MAX };

enum range_meta_flags {
    RANGE_META_INSTALLING = 1, /* a snapshot was begun and not finished: the data is not usable */
    RANGE_META_VOTE_SUSPENDED =
        4, /* what the replica had acknowledged is not all in its log: it must not vote until
                                 everything up to whole_from is applied */
    RANGE_META_GENESIS = 2, /* made by a restore: whoever starts on it is the range's only member */
};

struct range_meta {
    uint64_t index; /* every entry up to here is in the data; parts of later ones may be, too */
    uint64_t term; /* of that entry */
    uint64_t
        hash; /* rolling hash of everything applied up to index; of an emptied range: cluster/replica/incoming.c */
    uint64_t whole_from; /* the data is whole only once entries up to here are applied (0: it is) */
    uint64_t hard_term;
    uint64_t config_index;
    int64_t time_ms; /* the node's clock for expiry when this was written; 0: not known */
    uint16_t vote;
    uint16_t flags;
    uint16_t config_size; /* of the group's encoded configuration as of index */
    uint8_t config[RANGE_META_CONFIG_MAX];
};

/* The data is exactly the state after entry `index`: no checkpoint or snapshot has written only a part of it. */
static inline bool range_meta_is_exact(const struct range_meta *meta)
{
    return (meta->flags & RANGE_META_INSTALLING) == 0 && meta->whole_from <= meta->index;
}

/* Returns the size; `at` has room for RANGE_META_BYTES_MAX. */
size_t range_meta_encode(uint8_t *at, const struct range_meta *meta);
/* ERR_CORRUPT if it is not well-formed. */
enum err range_meta_decode(struct bytes bytes, struct range_meta *meta_out) MUST_CHECK;

#endif
