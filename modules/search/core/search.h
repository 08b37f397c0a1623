#ifndef MODULES_SEARCH_CORE_SEARCH_H
#define MODULES_SEARCH_CORE_SEARCH_H

#include "base/array.h"
#include "storage/value_arena.h"
#include "types/collection/collection.h"

/* The context of one operation on the indexes of a bucket. This folder is pure: it reads and writes only through a
 * struct search_store. docs/formats/search.md has the records, and decision 99 the reasons.
 *
 * As in types/collection, the first error ends the operation. From then on all calls do nothing and find nothing, so a
 * caller checks search_error() once, at the end. */

struct search_store {
    /* The pages of documents, and the records of indexes. Must be the first member. */
    struct collection_store parts;
    uint16_t slot; /* the hash slot of the gathered bucket */
    int64_t now_ms; /* keys and fields that expire at this time or before count as absent */
    struct value_arena *values; /* where get() puts decompressed values; may be NULL */
    /* Reads a client's key. ERR_NOT_FOUND if it is absent or has expired. */
    enum err (*get_key)(struct search_store *store, struct bytes key, struct value *value_out);
    /* Visits the next stored keys behind `after` in order, until each() returns false. It may stop earlier, and sets
     * *last_out to the key where it has, in `room`; with at == NULL at the end of the bucket. Behind the last stored
     * key it visits those that only uncommitted writes have. `after.at` NULL: from the first key. */
    enum err (*walk_keys)(struct search_store *store, struct bytes after,
        bool (*each)(void *ctx, struct bytes key, uint8_t flags), void *ctx,
        uint8_t room[EFFECT_KEY_MAX], struct bytes *last_out);
};

enum { SEARCH_ERROR_SIZE = 256 };

struct search {
    struct search_store *store;
    struct work *work; /* memory that lasts until search_end() */
    struct work *scratch; /* memory that scratch_release() frees */
    struct overlay *overlay; /* see records_use_overlay() */
    void **spare;
    char error[SEARCH_ERROR_SIZE]; /* the reply for ERR_INVALID, without a leading ERR */
};

/* `spare` is two pointers, each as in work_begin(). `limits` may be NULL. False: no memory. */
bool search_begin(struct search *search, struct search_store *store,
    const struct work_limits *limits, void *spare[2]);
void search_end(struct search *search);
/* OK; ERR_INVALID, with a text in search->error; or as work_error(). */
enum err search_error(const struct search *search);

static inline bool search_ok(const struct search *search)
{
    return search_error(search) == OK;
}

/* End the operation with a client's mistake, or with another error, unless it has ended. Both return false. */
bool search_refuse(struct search *search, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
bool search_fail(struct search *search, enum err err);
/* Refuses a feature of Redis that Duramen lacks, by its name. */
bool search_lacks(struct search *search, struct bytes feature);
/* Returns whether the operation goes on. If stored data is not `sound`, it ends with ERR_CORRUPT. */
bool search_expect(struct search *search, bool sound);
/* Counts steps of some 50 ns. A loop over stored data must call this, so that a long operation sends keepalives and can
 * be stopped. False: the operation has ended. */
bool search_spend(struct search *search, uint64_t steps);

/* Returns the steps so far. */
static inline uint64_t search_steps(const struct search *search)
{
    return work_steps(search->work) + work_steps(search->scratch);
}

/* The arguments for "%.*s" in an error that quotes the client. */
#define SHOWN(text) (int)((text).size < 100 ? (text).size : 100), (const char *)(text).at

/* ---- memory ---- */

struct scratch_mark {
    struct work_mark work;
    size_t values;
};

/* scratch_release() frees the scratch memory and the values from the store that were taken since the mark. Marks nest
 * like a stack. So a loop over many documents needs only the memory of one. */
struct scratch_mark scratch_mark(struct search *search);
void scratch_release(struct search *search, struct scratch_mark mark);

/* Returns zeroed memory for `count` elements. NULL: the work has ended. */
void *work_take_zeroed(struct work *work, size_t count, size_t size);

/* As ARRAY_ROOM() and ARRAY_ADD(), for an ARRAY() in a work's memory. False or NULL: the work has ended. */
#define WORK_ROOM(work, array, more)                                                               \
    ((array)->capacity - (array)->count >= (more) ||                                               \
        ((array)->at = work_grow(                                                                  \
             work, (array)->at, (array)->count, &(array)->capacity, more, sizeof *(array)->at),    \
            (array)->capacity - (array)->count >= (more)))
#define WORK_ADD(work, array) (WORK_ROOM(work, array, 1) ? &(array)->at[(array)->count++] : NULL)
void *work_grow(
    struct work *work, void *at, size_t count, size_t *capacity, size_t more, size_t size);

/* Bytes that grow in a work's memory. The appends do nothing once the work has ended. */
struct byte_array {
    uint8_t *at;
    size_t count, capacity;
};
void append_bytes(struct work *work, struct byte_array *array, struct bytes bytes);
void append_varint(struct work *work, struct byte_array *array, uint64_t number);
/* Appends a varint size, and the bytes. */
void append_sized(struct work *work, struct byte_array *array, struct bytes bytes);

static inline struct bytes byte_array_view(const struct byte_array *array)
{
    return array->count == 0 ? bytes_of("", 0) : bytes_of(array->at, array->count);
}

/* For qsort() and bsearch() of an array of struct bytes. */
int compare_bytes(const void *left, const void *right);

/* These take what the appends have written off the front of stored bytes. If it is malformed, they end the operation,
 * empty *rest, and return 0 or no bytes. */
uint64_t take_varint(struct search *search, struct bytes *rest);
struct bytes take_sized(struct search *search, struct bytes *rest);

#endif
