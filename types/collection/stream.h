#ifndef TYPES_COLLECTION_STREAM_H
#define TYPES_COLLECTION_STREAM_H

#include "types/collection/collection.h"

/* Streams: collections of TYPE_STREAM, which have entries in the order of their ids, and groups. A group has consumers,
 * and *pending* entries: those that one of them was given and has not acknowledged, whether the stream still has them
 * or not. A stream exists without any of these.
 *
 * What types/collection/collection.h says of work, memory and errors holds here, and so do its functions for any type,
 * except walks; collection_count() is the number of entries. Each call here takes logarithmic time unless it says
 * otherwise, and none disturbs another: there are no cursors. */

struct stream_id {
    uint64_t ms, sequence;
};

#define STREAM_ID_MIN ((struct stream_id){0, 0})
#define STREAM_ID_MAX ((struct stream_id){UINT64_MAX, UINT64_MAX})

/* Below 0, 0 or above 0. */
static inline int stream_id_compare(struct stream_id one, struct stream_id other)
{
    if (one.ms != other.ms) return one.ms < other.ms ? -1 : 1;
    return one.sequence < other.sequence ? -1 : one.sequence > other.sequence;
}

static inline bool stream_id_is_zero(struct stream_id id)
{
    return id.ms == 0 && id.sequence == 0;
}

/* Step to the next id, or to the previous one. False: there is none, and the id has wrapped around. */
static inline bool stream_id_increment(struct stream_id *id)
{
    return ++id->sequence != 0 || ++id->ms != 0;
}

static inline bool stream_id_decrement(struct stream_id *id)
{
    return id->sequence-- != 0 || id->ms-- != 0;
}

/* Both ends are inclusive. The span is empty if `first` is above `last`. */
struct stream_span {
    struct stream_id first, last;
};

#define STREAM_ALL ((struct stream_span){STREAM_ID_MIN, STREAM_ID_MAX})

/* Returns the span of all ids above this one. */
struct stream_span stream_span_behind(struct stream_id id);

/* ---- the stream itself ---- */

struct stream_state {
    struct stream_id first; /* id of the first entry; zero: none */
    struct stream_id last; /* no entry has a higher one, and no new one a lower one */
    struct stream_id deleted; /* the highest that stream_remove() has taken as a deletion */
    uint64_t added; /* entries ever added */
};

const struct stream_state *stream_state(const struct collection *stream);
/* Sets all fields but `first`. */
void stream_set_state(struct collection *stream, const struct stream_state *state);

/* ---- entries ---- */

struct stream_entry {
    struct stream_id id;
    uint64_t count; /* of fields and values that stream_entry_string() has yet to give */
    struct bytes packed;
};

/* Takes the next field or value. */
struct bytes stream_entry_string(struct stream_entry *entry);

/* The id must be above the state's `last`; `strings` are alternating fields and values. */
void stream_append(
    struct collection *stream, struct stream_id id, uint64_t count, const struct bytes *strings);
/* Gives the first entry of the span, or with WALK_BACK the last, and narrows the span to what is beyond it. With
 * WALK_NO_VALUES only its id. False: there is none. */
bool stream_take(struct collection *stream, struct stream_span *span, uint32_t flags,
    struct stream_entry *entry_out);
/* `entry_out` may be NULL. */
bool stream_find(struct collection *stream, struct stream_id id, struct stream_entry *entry_out);
/* How many entries have a lower id. */
uint64_t stream_rank(struct collection *stream, struct stream_id id);
/* False: there is no such entry. Trimming does not count as a `deletion`. */
bool stream_remove(struct collection *stream, struct stream_id id, bool deletion);
/* Removes the first entries; the cost does not grow with their number. */
void stream_cut(struct collection *stream, uint64_t count);

/* ---- groups and consumers ----
 *
 * Each has a `number` that is not 0 and is never reused in its stream. A put stores one that was found, or adds one
 * whose number is 0 and whose name is new. The next functions iterate by name; a struct with number 0 gives the
 * first. */

enum { STREAM_READ_UNKNOWN = -1 };

struct stream_group {
    struct bytes name;
    uint64_t number;
    struct stream_id last; /* the last id delivered */
    int64_t read; /* how many of all entries ever added come up to `last`; or STREAM_READ_UNKNOWN */
    /* The pending entries below this id were put into the claim queue. Zero: the group has no such queue. */
    struct stream_id queued_end;
};

uint64_t stream_group_count(struct collection *stream);
bool stream_group_find(
    struct collection *stream, struct bytes name, struct stream_group *group_out);
/* Returns only the group's number, which is cheaper; 0: there is no such group. */
uint64_t stream_group_number(struct collection *stream, struct bytes name);
bool stream_group_next(struct collection *stream, struct stream_group *group);
void stream_group_put(struct collection *stream, struct stream_group *group);
/* Removes the group with its consumers and pending entries; the cost does not grow with their number. */
void stream_group_remove(struct collection *stream, const struct stream_group *group);
/* Returns the `read` of a group whose `last` is this id, if the stream's state determines it. */
int64_t stream_read_up_to(struct collection *stream, struct stream_id id);
/* Moves the group forward to this id, past any number of entries. The group is not stored. */
void stream_group_advance(
    struct collection *stream, struct stream_group *group, struct stream_id id);
/* Gets the number of entries not yet delivered to the group. False: deletions have made that unknown. */
bool stream_group_lag(
    struct collection *stream, const struct stream_group *group, int64_t *lag_out);

struct stream_consumer {
    struct bytes name;
    uint64_t number;
    int64_t seen_ms; /* when it last requested entries */
    int64_t active_ms; /* when it last got entries; -1: never */
};

/* Here and below, `group` and `consumer` are numbers. */
uint64_t stream_consumer_count(struct collection *stream, uint64_t group);
bool stream_consumer_find(struct collection *stream, uint64_t group, struct bytes name,
    struct stream_consumer *consumer_out);
/* Gets an existing consumer by its number. False: the work has ended. */
bool stream_consumer_of(struct collection *stream, uint64_t group, uint64_t consumer,
    struct stream_consumer *consumer_out);
bool stream_consumer_next(
    struct collection *stream, uint64_t group, struct stream_consumer *consumer);
void stream_consumer_put(
    struct collection *stream, uint64_t group, struct stream_consumer *consumer);
/* Removes the consumer and its pending entries; the cost grows with their number. */
void stream_consumer_remove(
    struct collection *stream, uint64_t group, const struct stream_consumer *consumer);

/* ---- pending entries ----
 *
 * A *released* entry is pending for no consumer. A group's *claim queue* has the pending entries that are `queued`:
 * first the released ones in the order of their release, then the others by the time of their delivery. It costs a
 * record for each, so a group has it only once a client has asked for that order. */

enum { STREAM_ANY_CONSUMER = 0, STREAM_NO_CONSUMER = 0 };

struct stream_pending {
    struct stream_id id;
    uint64_t consumer; /* STREAM_NO_CONSUMER: it is released */
    int64_t delivered_ms; /* the last time; 0 if it is released */
    uint64_t deliveries;
    uint64_t release_number; /* rises with each stream_pending_release() */
    bool queued; /* must be set in a new entry if its group has a claim queue */
};

/* These two are about those of one consumer, or of STREAM_ANY_CONSUMER. The second is like stream_take(). */
uint64_t stream_pending_count(struct collection *stream, uint64_t group, uint64_t consumer);
bool stream_pending_take(struct collection *stream, uint64_t group, uint64_t consumer,
    struct stream_span *span, uint32_t flags, struct stream_pending *pending_out);
bool stream_pending_find(struct collection *stream, uint64_t group, struct stream_id id,
    struct stream_pending *pending_out);
/* Adds the pending entry, or replaces the one with its id. */
void stream_pending_put(
    struct collection *stream, uint64_t group, const struct stream_pending *pending);
/* False: there is no such pending entry. */
bool stream_pending_remove(struct collection *stream, uint64_t group, struct stream_id id);
/* Stores the entry as the group's last released one. */
void stream_pending_release(
    struct collection *stream, uint64_t group, struct stream_pending *pending);
uint64_t stream_released_count(struct collection *stream, uint64_t group);
/* Replaces *pending with the next one of the claim queue; `{.queued = true}` is before the first. From `{0}` on, the
 * released entries that are not queued come before those. False: there is none. */
bool stream_queue_next(struct collection *stream, uint64_t group, struct stream_pending *pending);

/* ---- deduplication ----
 *
 * A *producer* gives each entry an idempotent id (*iid*), and the stream remembers which entry it has added for it.
 * An iid expires `duration_s` after the time in that entry's id. Expired ones are removed a few at a time by
 * stream_dedup_add(). */

enum {
    DEDUP_DURATION_USUAL_S = 100,
    DEDUP_DURATION_MAX_S = 86400,
    DEDUP_IIDS_USUAL = 100,
    DEDUP_IIDS_MAX = 10000,
    DEDUP_DIGEST_SIZE = 16,
};

struct stream_dedup {
    uint64_t number; /* as a group's; 0: the stream has never used deduplication */
    uint64_t duration_s;
    uint64_t iids_max; /* for each producer; the oldest is evicted */
    uint64_t added, duplicates; /* statistics */
};

/* Returns the stored settings, or the usual ones. */
struct stream_dedup stream_dedup_get(struct collection *stream);
void stream_dedup_put(struct collection *stream, struct stream_dedup *dedup);
/* Forgets all iids; the cost does not grow with their number. */
void stream_dedup_clear(struct collection *stream, const struct stream_dedup *dedup);
/* Remembers the iid with *id. False: the iid is known and has not expired, and *id is replaced with its entry's id. */
bool stream_dedup_add(struct collection *stream, struct stream_dedup *dedup, struct bytes producer,
    struct bytes iid, struct stream_id *id);
/* Writes an iid for these fields and values that does not depend on the order of the pairs. */
void stream_dedup_digest(
    uint64_t count, const struct bytes *strings, uint8_t digest_out[DEDUP_DIGEST_SIZE]);
/* Counts the iids that have not expired. */
uint64_t stream_iid_count(struct collection *stream, const struct stream_dedup *dedup);
/* As stream_take(), among the iids of one producer, with expired ones. */
bool stream_iid_take(struct collection *stream, const struct stream_dedup *dedup, uint64_t producer,
    struct stream_span *span, struct bytes *iid_out, struct stream_id *id_out);
/* A producer is like a consumer of the group `dedup->number`, with only a name and a number, whose pending entries are
 * its iids. It exists until its last iid is removed. */
uint64_t stream_producer_count(struct collection *stream, const struct stream_dedup *dedup);
bool stream_producer_next(
    struct collection *stream, const struct stream_dedup *dedup, struct stream_consumer *producer);

#endif
