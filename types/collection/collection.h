#ifndef TYPES_COLLECTION_COLLECTION_H
#define TYPES_COLLECTION_COLLECTION_H

#include "storage/effect.h"
#include "storage/memtable/memtable.h"
#include "types/collection/hints.h"

/* How values other than plain strings are laid out in a key-value store. Pure: all reads and writes go
 * through a struct collection_store. The reasons are in docs/decisions/0053-collections-are-trees-of-pages.md.
 *
 * A small collection is one value. A large one has a header as its value, and its elements in *parts*: pages and long
 * strings, under keys that begin with its id. This interface hides the difference.
 *
 * Collections are opened within a *work*: the memory and step budget of one operation, such as a command. Changes stay
 * in its memory until collection_save(), so work that ends early has changed nothing. Returned bytes last as long as
 * the work, and bytes that are passed in are copied.
 *
 * The first error ends the work: from then on all calls do nothing and find nothing. So callers need no checks in
 * between, and call work_error() once at the end. */

/* Bytes of a member, a field, its value or an element of a list that 0.8.0 can handle. */
enum { COLLECTION_STRING_SHORT = 8 << 20 };
/* In a store without parts a collection must be small, and these are its limits. */
enum { COLLECTION_PLAIN_BYTES = 64 << 10, COLLECTION_PLAIN_COUNT = 1024 };

/* Work is counted in steps of some 50 ns. Walking over an element is one, and this is what other things cost. */
enum {
    WORK_STEPS_MAX = 1 << 22, /* the default, as is the next */
    WORK_BYTES_MAX = 256 << 20,
    STEPS_TO_FIND = 6, /* also to put or to sort one element */
    STEPS_TO_READ = 12, /* a part */
    STEPS_TO_WRITE = 48,
    STEPS_TO_OPEN = 32,
};

/* A part's key is an id and a number. */
enum { PART_KEY_SIZE = VALUE_ID_SIZE + 8 };

struct collection_store {
    /* Reads a part. ERR_NOT_FOUND, or why it cannot be read. The bytes must last as long as the work. */
    enum err (*get)(struct collection_store *store, struct bytes key, struct value *part_out);
    /* Returns a buffer for a part, which the caller fills at once. NULL, or false from the next two: no space. `old` is
     * what get() has returned for the key in this work, or NULL. */
    uint8_t *(*put)(
        struct collection_store *store, struct bytes key, size_t size, const struct value *old);
    bool (*remove)(struct collection_store *store, struct bytes key);
    /* Stores the GC task `chore` under a new key of the same form as a part's, for a later collection_sweep(). */
    bool (*sweep_later)(struct collection_store *store, struct bytes key, struct bytes chore);
    /* Writes an id that is never reused. NULL: this store has no parts. */
    void (*new_id)(struct collection_store *store, uint8_t id_out[VALUE_ID_SIZE]);
    /* Returns a random number below `most`. */
    uint64_t (*random)(struct collection_store *store, uint64_t most);
    /* Returns memory for an element of several parts, which lasts as long as the work; NULL on failure. If this is
     * NULL, the work's own memory is used. */
    uint8_t *(*join)(struct collection_store *store, size_t size);
    /* collection_cut() leaves stale members where the work would exceed so many steps. 0: never. */
    uint64_t cut_steps;
    /* The cache of types/collection/hints.h, and a number that tells this store's entries there from those of others.
     * The function or its result may be NULL. */
    struct hints *(*hints)(struct collection_store *store, uint64_t *scope_out);
    /* For filling that cache: as get(), but without writes that may still be undone. */
    enum err (*get_committed)(
        struct collection_store *store, struct bytes key, struct value *part_out);
    /* These parts will be read soon: `count` keys in a row. May be NULL. */
    void (*prefetch)(struct collection_store *store, const uint8_t *keys, size_t count);
    /* Bytes above which an edit puts a document or a filter in pages; 0: the default. */
    uint32_t plain_max;
};

/* ---- work ---- */

struct work;

/* Fields that expire at `now_ms` or before count as absent. *spare is NULL, or memory that work_end() has left there:
 * it is taken. NULL: no memory. */
struct work *work_begin(int64_t now_ms, void **spare);
/* Frees the work. If *spare is NULL, some memory is left there for the next work, or for free(). */
void work_end(struct work *work, void **spare);
/* OK; ERR_FULL: too many steps or bytes; ERR_TOO_LARGE: a string is too long; ERR_UNSUPPORTED: a collection is too
 * large for a store without parts; ERR_AGAIN: the store had no space; ERR_NOMEM; ERR_CORRUPT, or another error from
 * reading a part. */
enum err work_error(const struct work *work);
uint64_t work_steps(const struct work *work);
/* From now on the work judges expiry by this time. */
void work_set_time(struct work *work, int64_t now_ms);
struct work_limits {
    uint64_t steps;
    size_t bytes; /* of memory */
    size_t string_size; /* of one member, value or element */
    /* Is called after each few milliseconds of steps. False ends the work with ERR_FULL. May be NULL. */
    bool (*goes_on)(void *ctx);
    void *ctx;
};
void work_set_limits(struct work *work, const struct work_limits *limits);
/* For work that runs outside of the event loop: it never ends with ERR_FULL. */
void work_lift_limits(struct work *work);
/* Returns whether any field was treated as expired. */
bool work_saw_expired(const struct work *work);
/* Charge steps and allocate memory for the caller's own processing. False or NULL: the work has ended. */
bool work_spend(struct work *work, uint64_t steps);
void *work_take(struct work *work, size_t size);
/* Ends the work with this error, unless it has ended before. Returns false. */
bool work_fail(struct work *work, enum err err);
/* A copy of a client's string; empty if the work has ended. */
struct bytes work_copy(struct work *work, struct bytes string);
/* work_release() frees the memory that was taken since the mark. Collections that were used since must not be used
 * again. Marks nest like a stack. */
struct work_mark {
    void *chunk;
    uint8_t *at;
    size_t left, bytes;
};
struct work_mark work_mark(const struct work *work);
void work_release(struct work *work, struct work_mark mark);

/* ---- any type ---- */

struct collection;

struct element {
    struct bytes member; /* of a set or a sorted set; a hash's field */
    struct bytes value; /* of a field; a list's element */
    double score; /* never NaN */
    int64_t expires_ms; /* of a field; 0: never */
    /* only from collection_walk_from(): the member is removed, and just marks the walk's progress */
    bool stale;
};

/* Opens a stored value, or with no bytes a new collection of the type in its flags. NULL: the work has ended. */
struct collection *collection_open(
    struct work *work, struct collection_store *store, const struct value *value);
uint8_t collection_type(const struct collection *collection);
/* Returns whether it is a hash, set, list or sorted set. Each other type has a header of its own, such as stream.h. */
bool collection_has_elements(const struct collection *collection);
/* Returns the reply of OBJECT ENCODING; NULL: that depends on the elements. */
const char *collection_encoding(const struct collection *collection);
/* Returns the number of elements, without expired fields. */
uint64_t collection_count(struct collection *collection);
/* Returns whether the collection has elements, or is of another type and was created and not cleared. */
bool collection_exists(struct collection *collection);
/* About how many bytes its parts take, judging by its first `samples` elements, of which it reads no more than some
 * megabytes. */
uint64_t collection_parts_size(struct collection *collection, uint64_t samples);
/* Returns whether the collection is stored as one value. Then the members of a set are in the order of their arrival,
 * unless all are integers, which are sorted; otherwise they are in the order of their bytes. The fields of a hash keep
 * the order of their arrival in a large one too, until it has over 512, or a field or value of over 64 bytes. */
bool collection_is_small(const struct collection *collection);
bool collection_is_changed(const struct collection *collection);
/* Writes the parts that have changed, and sets bytes and flags of the value that the caller then stores. The collection
 * must not be used afterwards. False: it does not exist, and its key must be deleted; or the work has ended.
 *
 * A caller that replaces or deletes a large value must have its parts collected by collection_sweep(). */
bool collection_save(struct collection *collection, struct value *value_out);
/* Removes all elements, at no cost. */
void collection_clear(struct collection *collection);

/* A walk begins at a position (0 for hashes and sets, which have none), or at the first member that is not below
 * `from` (not for lists). Any other call with the collection ends it. */
enum walk_flags { WALK_BACK = 1, WALK_NO_VALUES = 2, WALK_ANY_ORDER = 4 };
void collection_walk(struct collection *collection, uint64_t position, uint32_t flags);
/* False: the collection is short and not in the order of its bytes, so the walk begins at its beginning. */
bool collection_walk_from(struct collection *collection, struct bytes from, uint32_t flags);
/* False: there are no more. If that disagrees with collection_count(), the work ends with ERR_CORRUPT. */
bool collection_next(struct collection *collection, struct element *element_out);

/* ---- by member: hashes, sets, sorted sets ---- */

/* `element_out` may be NULL. */
bool collection_find(
    struct collection *collection, struct bytes member, struct element *element_out);
/* Adds or replaces. True: the member is new. */
bool collection_put(struct collection *collection, const struct element *element);
bool collection_remove(struct collection *collection, struct bytes member);
/* Fills a new sorted set with sequential writes. The caller gives each element twice: all in the order of members, then
 * all with `by_score` in the order of scores. The set may be saved and opened in between, but not used otherwise. */
void collection_load(struct collection *zset, const struct element *element, bool by_score);
/* Picks an element uniformly at random. False: the collection is empty. */
bool collection_random(struct collection *collection, struct element *element_out);

/* ---- by position: lists, sorted sets ---- */

/* Removes existing elements, at a cost that does not grow with their number. A sorted set may keep *stale* members in
 * its tree by member, until collection_purge() removes them. */
void collection_cut(struct collection *collection, uint64_t first, uint64_t count);
/* For lists: insert before `position`, which may equal the count; replace the element at `position`. */
void collection_insert(struct collection *collection, uint64_t position, struct bytes value);
void collection_set(struct collection *collection, uint64_t position, struct bytes value);
/* For sorted sets: return how many elements sort before this one, which need not exist, or have a lower score. With
 * `inclusive`, equal ones count too. */
uint64_t collection_rank(
    struct collection *collection, double score, struct bytes member, bool inclusive);
uint64_t collection_rank_of_score(struct collection *collection, double score, bool inclusive);

/* ---- deferred work ---- */

/* Returns the earliest expiry of a field, which may be in the past; 0: no field expires. */
int64_t collection_next_expiry(struct collection *collection);
/* Removes up to `most` fields that have expired, and returns how many. */
uint32_t collection_expire(struct collection *collection, uint32_t most);
/* Returns whether a sorted set may have stale members. */
bool collection_has_stale(const struct collection *collection);
/* One pass over the members of such a set. It begins zeroed. */
struct purge_pass {
    /* of the header's count of members when the pass began; 0: it has not begun */
    uint64_t surplus;
    struct bytes next;
};
/* Continues the pass for about `steps`, and removes the stale members that it meets. The header stays as it is until
 * the pass ends, unless a root changes. */
void collection_purge(struct collection *zset, struct purge_pass *pass, uint64_t steps);
/* Writes the key of a root page of a large value. False: the value has no pages, or is not a valid header. */
bool collection_root_key(struct bytes header, uint8_t key_out[PART_KEY_SIZE]);
/* Returns the roots of a large value: all that collection_copy_parts() has to copy, and a GC task for
 * collection_sweep(). */
struct bytes collection_roots(struct work *work, const struct value *value);
/* Copies about `most_bytes` of the parts that are `left`, unchanged, to another id. Returns what is left then: no bytes
 * if nothing. A sweep from the roots finds all that was copied so far. With `to` NULL the parts are only read. */
struct bytes collection_copy_parts(struct work *work, struct collection_store *from,
    const uint8_t *from_id, struct collection_store *to, const uint8_t *to_id, struct bytes left,
    size_t most_bytes);
/* Garbage collection: removes about `most` unreferenced parts. `chore` is a large value that was replaced or deleted,
 * what sweep_later() was given, or the result of the previous call; `key` begins with the id. Returns the remaining
 * work, which is empty at the end. An unreadable part is removed, but not the parts that only it refers to. */
struct bytes collection_sweep(struct work *work, struct collection_store *store, struct bytes key,
    const struct value *chore, uint32_t most);

#endif
