#include "storage/lmdb/kv_lmdb_internal.h"

/* The database of blocks. LMDB gives a large value adjacent pages, so one request writes or reads a block. */

static MDB_val name_of(uint8_t at[sizeof(uint64_t)], uint64_t number)
{
    store_u64_be(at, number);
    return (MDB_val){.mv_size = sizeof number, .mv_data = at};
}

enum err lmdb_block_get(struct kv_read *read, uint64_t number, struct bytes *block_out)
{
    ASSERT(read->active);
    if (!read->kv->has_blocks) return ERR_NOT_FOUND;
    uint8_t at[sizeof number];
    MDB_val name = name_of(at, number), stored = {0};
    int code = lmdb_entry_get(read->txn, read->kv->blocks, &name, &stored);
    *block_out = bytes_of_val(stored);
    return lmdb_read_result(read, read->kv->range_count + OTHER_BLOCKS, code);
}

enum err lmdb_block_seek(struct kv_read *read, uint64_t *number)
{
    ASSERT(read->active);
    if (!read->kv->has_blocks) return ERR_NOT_FOUND;
    uint8_t at[sizeof *number];
    MDB_val name = name_of(at, *number), stored;
    MDB_cursor *cursor;
    int code = lmdb_cursor_new(read->txn, read->kv->blocks, &cursor);
    if (code == MDB_SUCCESS) {
        code = lmdb_cursor_move(cursor, &name, &stored, MDB_SET_RANGE);
        mdb_cursor_close(cursor);
    }
    if (code == MDB_SUCCESS && name.mv_size != sizeof *number) code = MDB_CORRUPTED;
    if (code == MDB_SUCCESS) *number = load_u64_be(name.mv_data);
    return lmdb_read_result(read, read->kv->range_count + OTHER_BLOCKS, code);
}

const uint8_t *lmdb_block_admit(
    struct kv_read *read, struct bytes part, enum kv_page_kind kind, const struct kv_gate *gate)
{
    const struct lmdb_pages *pages = &read->pages;
    if (!lmdb_find_map(read)) return part.at;
    uint64_t offset = (uintptr_t)part.at - (uintptr_t)pages->map, front = offset % KV_PAGE_SIZE;
    /* the reader will meet this damage, and report it */
    if (offset > pages->size || part.size > pages->size - offset) return part.at;
    uint64_t size = round_up(front + part.size, KV_PAGE_SIZE);
    struct kv_page page = {.kind = size > KV_PAGE_SIZE ? KV_FOR_GET : kind,
        .extent = {offset - front, size},
        .at = part.at - front,
        .snapshot = mdb_txn_id(read->txn),
        .store_size = pages->size};
    const uint8_t *at = gate->admit(gate->ctx, &page);
    return at == NULL ? NULL : at + front;
}

void lmdb_block_damaged(struct kv *kv, bool condemns)
{
    lmdb_note_unreadable(kv, kv->range_count + OTHER_BLOCKS);
    if (condemns) lmdb_condemn(kv);
}

int lmdb_block_change(struct kv_write *write, uint64_t number, const struct bytes *block)
{
    uint8_t at[sizeof number];
    MDB_val name = name_of(at, number);
    int code = lmdb_look_before_other(write, OTHER_BLOCKS, bytes_of_val(name), block == NULL);
    if (code != MDB_SUCCESS) return code;
    if (block == NULL) {
        code = mdb_del(write->txn, write->kv->blocks, &name, NULL);
        return code == MDB_NOTFOUND ? MDB_SUCCESS : code;
    }
    MDB_val stored = val_of(*block);
    code = mdb_put(write->txn, write->kv->blocks, &name, &stored, MDB_NOOVERWRITE);
    return code == MDB_KEYEXIST ? MDB_CORRUPTED : code;
}
