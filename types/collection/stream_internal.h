#ifndef TYPES_COLLECTION_STREAM_INTERNAL_H
#define TYPES_COLLECTION_STREAM_INTERNAL_H

#include "types/collection/internal.h"

/* stream_form.c has a stream's value and its two trees of *records*, each a key with a value; stream.c keeps entries in
 * one of them, and stream_group.c all else in the other. */

enum { ENTRIES = BY_RANK, GROUPS = BY_MEMBER };

/* At most three numbers and an id, each by sortable_put(). */
struct stream_key {
    size_t size;
    uint8_t at[5 * SORTABLE_MAX];
};

void stream_key_add(struct stream_key *key, uint64_t number);
void stream_key_add_id(struct stream_key *key, struct stream_id id);

static inline struct bytes stream_key_bytes(const struct stream_key *key)
{
    return bytes_of(key->at, key->size);
}

/* Takes varints off the front. */
bool stream_numbers_take(struct bytes *rest, size_t count, uint64_t *numbers_out);
/* Writes varints and then `tail` to the work's memory. No bytes: the work has ended. */
struct bytes stream_numbers_pack(
    struct work *work, size_t count, const uint64_t *numbers, struct bytes tail);

/* `tree` is ENTRIES or GROUPS. An item lasts until the next call, its bytes as long as the work. NULL: none. */

/* Sets the tree's cursor to the key, or to where it would be. */
struct item *stream_record_find(struct collection *stream, int tree, struct bytes key);
/* Returns the first record whose key is not below this one, or with `beyond` above it. */
struct item *stream_record_from(struct collection *stream, int tree, struct bytes key, bool beyond);
/* As stream_take(), among those whose keys are `prefix` and an id. */
struct item *stream_record_take(struct collection *stream, int tree,
    const struct stream_key *prefix, struct stream_span *span, uint32_t flags,
    struct stream_id *id_out);
/* Returns how many records have a lower key. */
uint64_t stream_record_rank(struct collection *stream, int tree, struct bytes key);

/* These act at the cursor of stream_record_find(). The key is copied; the value must last as long as the work. */
void stream_record_insert(
    struct collection *stream, int tree, struct bytes key, struct bytes value);
void stream_record_update(struct collection *stream, int tree, struct bytes value);
void stream_record_remove(struct collection *stream, int tree);
/* Removes the records from rank `first` to before `end`. */
void stream_record_cut(struct collection *stream, int tree, uint64_t first, uint64_t end);

#endif
