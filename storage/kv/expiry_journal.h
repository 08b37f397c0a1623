#ifndef STORAGE_KV_EXPIRY_JOURNAL_H
#define STORAGE_KV_EXPIRY_JOURNAL_H

#include <stdatomic.h>

#include "base/array.h"
#include "base/buffer.h"
#include "storage/kv/kv.h"

/* Lets a checkpoint change the expiry index in the index's own order. In key order, every transaction would rewrite
 * pages all over it. So each transaction only appends its changes to a journal in the store's meta database, and the
 * last steps of the checkpoint sort and apply them.
 *
 * The index with the journal applied is exact in every snapshot. The journal holds the changes of only one checkpoint,
 * so no entry occurs twice, and applying any part of it again does no harm. Nothing else may write to a range while the
 * journal has changes for it.
 *
 * The checkpoint's worker owns all fields but the atomic ones. */

struct journal_place {
    uint64_t ms;
    uint32_t page;
    uint16_t offset;
};

struct expiry_journal {
    const struct kv_ops *ops;
    atomic_bool is_enabled; /* programs before 0.9.0 would ignore a journal */
    atomic_bool is_recovered; /* a crash has left a journal, which is not applied yet */
    struct journal_state {
        uint32_t pages;
        size_t applied; /* entries of `sorted` that are applied */
    } committed, pending; /* before and after the open transaction */
    struct buffer changes; /* what the open transaction appends or applies */
    ARRAY(struct journal_place) sorted;
};

void expiry_journal_open(
    struct expiry_journal *journal, const struct kv_ops *ops, struct kv_read *read);
void expiry_journal_close(struct expiry_journal *journal);
bool expiry_journal_exists(const struct kv_ops *ops, struct kv_read *read);

/* Writes the place in the expiry index to `at`, for kv_ops.probe(). */
struct bytes expiry_index_place(uint8_t at[KV_KEY_HEAD], struct kv_expiry expiry);
/* Adds a change to the buffer of kv_ops.defer_expiry(). The key must not be a long one. */
void expiry_journal_note(struct buffer *changes, struct kv_expiry expiry, bool adds);
/* Appends journal->changes, as the last step of a transaction. */
enum err expiry_journal_append(struct expiry_journal *journal, struct kv_write *write) MUST_CHECK;
/* Makes the journal exist until the checkpoint ends, to say that the index differs from the data meanwhile. */
enum err expiry_journal_mark(struct expiry_journal *journal, struct kv_write *write) MUST_CHECK;

/* Loads up to `most` of the next changes, and starts the disk reads that they need. */
enum err expiry_journal_load(
    struct expiry_journal *journal, struct kv_read *read, size_t most) MUST_CHECK;
/* Applies journal->changes. After the last ones it removes up to `most` pages of the journal. */
enum err expiry_journal_apply(
    struct expiry_journal *journal, struct kv_write *write, size_t most) MUST_CHECK;

/* Call after every step of the checkpoint. */
void expiry_journal_outcome(struct expiry_journal *journal, bool is_committed);

#endif
