#include "storage/kv/expiry_journal.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/codec.h"
#include "base/logger.h"

/* The pages are meta values, numbered from 0. Each has whole changes:
 *   u8 1 to add, 0 to remove | u16 size | the entry of the index: u64 ms and u16 range, big-endian, and the key */

enum {
    PAGE_BYTES = 4072, /* fills one page of LMDB, which finds single free pages fastest */
    ENTRY_FRONT = 10,
    NAME_SIZE = 24,
};

struct change {
    struct bytes whole, entry;
    bool adds;
};

static const char *name_of(uint32_t page, char name[NAME_SIZE])
{
    snprintf(name, NAME_SIZE, "expiry/%08u", page);
    return name;
}

/* A lost change loses no data: commands check the expiry of each value, and so does active expiry. */
static void log_lost(uint32_t page, enum err err)
{
    log_error("a page of the expiry journal cannot be read, so some expired keys may keep their "
              "disk space; check the disk",
        "page=%u error=%s", page, err_name(err));
}

static bool has_page(const struct kv_ops *ops, struct kv_read *read, uint32_t page)
{
    char name[NAME_SIZE];
    struct bytes bytes;
    enum err err = ops->meta_get(read, name_of(page, name), &bytes);
    if (err == OK || err == ERR_CORRUPT) return true;
    if (err != ERR_NOT_FOUND) log_lost(page, err);
    return false;
}

bool expiry_journal_exists(const struct kv_ops *ops, struct kv_read *read)
{
    return has_page(ops, read, 0);
}

void expiry_journal_open(
    struct expiry_journal *journal, const struct kv_ops *ops, struct kv_read *read)
{
    *journal = (struct expiry_journal){.ops = ops};
    while (has_page(ops, read, journal->committed.pages))
        journal->committed.pages++;
    journal->pending = journal->committed;
    journal->is_recovered = journal->committed.pages > 0;
}

void expiry_journal_close(struct expiry_journal *journal)
{
    buffer_deinit(&journal->changes);
    free(journal->sorted.at);
    memset(&journal->sorted, 0, sizeof journal->sorted);
}

struct bytes expiry_index_place(uint8_t at[KV_KEY_HEAD], struct kv_expiry expiry)
{
    size_t most = KV_KEY_HEAD - ENTRY_FRONT, size = expiry.key.size < most ? expiry.key.size : most;
    store_u64_be(at, (uint64_t)expiry.ms);
    store_u16_be(at + 8, expiry.range);
    if (size > 0) memcpy(at + ENTRY_FRONT, expiry.key.at, size);
    return bytes_of(at, ENTRY_FRONT + size);
}

void expiry_journal_note(struct buffer *changes, struct kv_expiry expiry, bool adds)
{
    ASSERT(expiry.key.size <= KV_KEY_HEAD);
    uint8_t front[ENTRY_FRONT];
    store_u64_be(front, (uint64_t)expiry.ms);
    store_u16_be(front + 8, expiry.range);
    codec_put_u8(changes, adds);
    codec_put_u16(changes, (uint16_t)(ENTRY_FRONT + expiry.key.size));
    codec_put_bytes(changes, bytes_of(front, sizeof front));
    codec_put_bytes(changes, expiry.key);
}

static bool next_change(struct bytes *rest, struct change *change_out)
{
    struct codec_reader in = {.rest = *rest};
    change_out->adds = codec_get_u8(&in) != 0;
    size_t size = codec_get_u16(&in);
    change_out->entry = codec_get_bytes(&in, size);
    if (in.failed || size <= ENTRY_FRONT) return false;
    change_out->whole = bytes_of(rest->at, rest->size - in.rest.size);
    *rest = in.rest;
    return true;
}

enum err expiry_journal_append(struct expiry_journal *journal, struct kv_write *write)
{
    ASSERT(!journal->is_recovered && journal->sorted.count == 0);
    if (journal->changes.failed) return ERR_NOMEM;
    for (struct bytes left = buffer_view(&journal->changes); left.size > 0;) {
        char name[NAME_SIZE];
        struct change change;
        struct bytes page = bytes_of(left.at, 0), rest = left;
        while (next_change(&rest, &change) && page.size + change.whole.size <= PAGE_BYTES)
            page.size += change.whole.size;
        ASSERT(page.size > 0);
        TRY(journal->ops->meta_put(write, name_of(journal->pending.pages++, name), page));
        left = bytes_skip(left, page.size);
    }
    return OK;
}

enum err expiry_journal_mark(struct expiry_journal *journal, struct kv_write *write)
{
    char name[NAME_SIZE];
    if (journal->pending.pages > 0) return OK;
    return journal->ops->meta_put(write, name_of(journal->pending.pages++, name), bytes_of("", 0));
}

/* ---- applying ---- */

static struct bytes read_page(struct expiry_journal *journal, struct kv_read *read, uint32_t page)
{
    char name[NAME_SIZE];
    struct bytes bytes;
    enum err err = journal->ops->meta_get(read, name_of(page, name), &bytes);
    if (err == OK) return bytes;
    log_lost(page, err);
    return bytes_of(NULL, 0);
}

/* Changes with the same time were appended in order of range and key, as the index has them; those of merges nearly
 * so. */
static int by_index_order(const void *a, const void *b)
{
    const struct journal_place *one = a, *other = b;
    if (one->ms != other->ms) return one->ms < other->ms ? -1 : 1;
    if (one->page != other->page) return one->page < other->page ? -1 : 1;
    return one->offset - other->offset;
}

static enum err sort_changes(struct expiry_journal *journal, struct kv_read *read)
{
    for (uint32_t page = 0; page < journal->committed.pages; page++) {
        struct bytes bytes = read_page(journal, read, page), rest = bytes;
        for (struct change change; next_change(&rest, &change);) {
            struct journal_place *place = ARRAY_ADD(&journal->sorted);
            if (place == NULL) {
                journal->sorted.count = 0;
                return ERR_NOMEM;
            }
            *place = (struct journal_place){
                load_u64_be(change.entry.at), page, (uint16_t)(change.whole.at - bytes.at)};
        }
    }
    if (journal->sorted.count > 0) {
        qsort(
            journal->sorted.at, journal->sorted.count, sizeof *journal->sorted.at, by_index_order);
    }
    return OK;
}

static void read_index_ahead(const struct expiry_journal *journal, struct kv_read *read)
{
    for (struct bytes rest = buffer_view(&journal->changes); rest.size > 0;) {
        struct kv_ahead batch[KV_AHEAD_MAX];
        size_t count = 0;
        for (struct change change; count < KV_AHEAD_MAX && next_change(&rest, &change);) {
            if (count == 0 || bytes_compare(batch[count - 1].key, change.entry) < 0)
                batch[count++] = (struct kv_ahead){.key = change.entry, .removes = !change.adds};
        }
        journal->ops->read_ahead(read, KV_EXPIRY_INDEX, batch, count, false);
    }
}

enum err expiry_journal_load(struct expiry_journal *journal, struct kv_read *read, size_t most)
{
    ASSERT(journal->committed.pages > 0 && journal->changes.size == 0);
    if (journal->sorted.count == 0) TRY(sort_changes(journal, read));
    for (; most > 0 && journal->pending.applied < journal->sorted.count; most--) {
        struct journal_place place = journal->sorted.at[journal->pending.applied++];
        struct bytes rest = read_page(journal, read, place.page);
        struct change change;
        if (place.offset >= rest.size) continue;
        rest = bytes_skip(rest, place.offset);
        if (next_change(&rest, &change))
            TRY(buffer_append(&journal->changes, change.whole.at, change.whole.size));
    }
    read_index_ahead(journal, read);
    return OK;
}

enum err expiry_journal_apply(struct expiry_journal *journal, struct kv_write *write, size_t most)
{
    struct bytes rest = buffer_view(&journal->changes);
    for (struct change change; next_change(&rest, &change);) {
        struct kv_expiry expiry = {.ms = (int64_t)load_u64_be(change.entry.at),
            .range = load_u16_be(change.entry.at + 8),
            .key = bytes_skip(change.entry, ENTRY_FRONT)};
        TRY(journal->ops->change_expiry(write, expiry, change.adds));
    }
    if (journal->pending.applied < journal->sorted.count) return OK;
    /* from the end, so that the pages that a crash leaves are still numbered from 0 */
    for (char name[NAME_SIZE]; most > 0 && journal->pending.pages > 0; most--)
        TRY(journal->ops->meta_del(write, name_of(--journal->pending.pages, name)));
    return OK;
}

void expiry_journal_outcome(struct expiry_journal *journal, bool is_committed)
{
    if (is_committed) journal->committed = journal->pending;
    buffer_deinit(&journal->changes);
    if (journal->committed.pages == 0) {
        expiry_journal_close(journal);
        journal->committed.applied = 0;
        journal->is_recovered = false;
    }
    journal->pending = journal->committed;
}
