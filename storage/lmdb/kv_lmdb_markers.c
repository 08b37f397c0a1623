#include <errno.h>

#include "storage/kv/engine_meta.h"
#include "storage/kv/marker.h"
#include "storage/lmdb/kv_lmdb_internal.h"

/* The database of markers (storage/kv/marker.h). The marker of a long key is made from its name. */

/* ---- reading ---- */

enum err lmdb_has_marker(struct kv_read *read, uint16_t range, struct bytes key, struct bytes owner)
{
    ASSERT(read->active);
    if (!read->kv->has_markers) return ERR_NOT_FOUND;
    uint8_t at[KEY_NAME_MAX];
    struct marker marker = marker_of(range, lmdb_name(key, at), owner);
    MDB_val name = val_of(marker_bytes(&marker)), stored;
    int code = lmdb_entry_get(read->txn, read->kv->markers, &name, &stored);
    return lmdb_read_result(read, read->kv->range_count + OTHER_MARKERS, code);
}

/* ---- writing ---- */

static int remove_marker(struct kv_write *write, struct bytes marker)
{
    MDB_val name = val_of(marker);
    int code = lmdb_look_before_other(write, OTHER_MARKERS, marker, true);
    if (code == MDB_SUCCESS) code = mdb_del(write->txn, write->kv->markers, &name, NULL);
    return code == MDB_NOTFOUND ? MDB_SUCCESS : code;
}

static int add_marker(struct kv_write *write, struct bytes marker)
{
    MDB_val name = val_of(marker), stored = {0};
    int code = lmdb_look_before_other(write, OTHER_MARKERS, marker, false);
    if (code == MDB_SUCCESS)
        code = mdb_put(write->txn, write->kv->markers, &name, &stored, MDB_NOOVERWRITE);
    return code == MDB_KEYEXIST ? MDB_SUCCESS : code;
}

int lmdb_markers_follow(struct kv_write *write, uint16_t range, struct bytes name,
    const struct value *before, const struct value *after)
{
    struct marker_change change;
    if (marker_follow(write->kv->compression, &write->decompressor, range, name, before, after,
            &change) != OK)
        return ENOMEM;
    if (change.removed.size == 0 && change.added.size == 0) return MDB_SUCCESS;
    MDB_val meta = val_of(bytes_of_text(META_MARKERS)), stored;
    int code = lmdb_entry_get(write->txn, write->kv->meta, &meta, &stored);
    if (code == MDB_NOTFOUND) return MDB_SUCCESS;
    if (code == MDB_SUCCESS && change.removed.size > 0)
        code = remove_marker(write, marker_bytes(&change.removed));
    if (code == MDB_SUCCESS && change.added.size > 0)
        code = add_marker(write, marker_bytes(&change.added));
    return code;
}

int lmdb_markers_add(struct kv_write *write, uint16_t range, struct bytes key)
{
    uint8_t at[KEY_NAME_MAX];
    MDB_val name = val_of(lmdb_name(key, at)), stored;
    struct value value;
    int code = lmdb_entry_get(write->txn, write->kv->ranges[range], &name, &stored);
    if (code != MDB_SUCCESS) return code == MDB_NOTFOUND ? MDB_SUCCESS : code;
    if (lmdb_decode(range, bytes_of_val(name), stored, &value) != OK) return EIO;
    return lmdb_markers_follow(write, range, bytes_of_val(name), NULL, &value);
}

int lmdb_markers_sweep(
    struct kv_write *write, uint16_t range, struct bytes bucket, uint32_t limit, bool *done_out)
{
    uint8_t at[MARKER_FRONT];
    store_u16_be(at, range);
    if (bucket.size > 0) memcpy(at + 2, bucket.at, 2);
    struct bytes front = bytes_of(at, 2 + bucket.size);
    MDB_cursor *cursor;
    int code = mdb_cursor_open(write->txn, write->kv->markers, &cursor);
    if (code != MDB_SUCCESS) return code;
    for (uint32_t removed = 0; code == MDB_SUCCESS; removed++) {
        MDB_val name = val_of(front), stored;
        code = lmdb_cursor_move(cursor, &name, &stored, MDB_SET_RANGE);
        if (code == MDB_SUCCESS && !bytes_have_prefix(bytes_of_val(name), front))
            code = MDB_NOTFOUND;
        if (code != MDB_SUCCESS || removed == limit) break;
        code = lmdb_look_before_other(write, OTHER_MARKERS, bytes_of_val(name), true);
        if (code == MDB_SUCCESS) code = mdb_cursor_del(cursor, 0);
    }
    mdb_cursor_close(cursor);
    *done_out = code == MDB_NOTFOUND;
    return *done_out ? MDB_SUCCESS : code;
}
