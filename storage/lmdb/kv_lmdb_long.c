#include <sodium.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "storage/lmdb/kv_lmdb_internal.h"

/* Keys that are longer than LMDB's (docs/decisions/0055-long-keys.md).
 *
 * A long key is cut into pieces. Its value is stored under a name that fits: the first piece, its head, and a digest
 * of all. So one search finds it, and it is in its place among all keys but those with the same head.
 *
 * The order of these is kept in the database of pieces, as a tree. An entry is named by the digest of all that comes
 * before the piece, and the piece; one byte more says that keys go on behind it. The entries of one digest are
 * neighbours and in the order of their keys, so a walk puts each key together on its way down, and a step costs the
 * same whether one key has this head or millions. To sort them on each visit would cost their number.
 *
 * The digest is cryptographic because clients choose the keys: two with one name would be one key.
 *
 * Damage. An entry's value is a checksum of its name. A changed name can only mislead a search that ends beside it,
 * so each search checks the entries on both sides of where it ends. */

enum {
    PLACE = 4, /* range and bucket */
    KIN = 4, /* of the head's digest, so that the pieces of a key share pages */
    FRONT = PLACE + KIN + KEY_DIGEST,
    PIECE_NAME_MAX = FRONT + KEY_PIECE + 1,
};
static_assert((int)PIECE_NAME_MAX <= LMDB_KEY_MAX, "it is a key of LMDB");

enum err lmdb_long_setup(void)
{
    return sodium_init() < 0 ? ERR_IO : OK;
}

/* From the digest of what comes before a piece to that of all up to its end. */
static void digest_on(const uint8_t *before, struct bytes piece, uint8_t *digest_out)
{
    crypto_generichash_state state;
    crypto_generichash_init(&state, NULL, 0, KEY_DIGEST);
    crypto_generichash_update(&state, before, KEY_DIGEST);
    crypto_generichash_update(&state, piece.at, piece.size);
    crypto_generichash_final(&state, digest_out, KEY_DIGEST);
}

static unsigned last_level(struct bytes key)
{
    return (unsigned)((key.size - 1) / KEY_PIECE);
}

static struct bytes piece_of(struct bytes key, unsigned level)
{
    size_t from = (size_t)level * KEY_PIECE, rest = key.size - from;
    return bytes_of(key.at + from, rest < KEY_PIECE ? rest : KEY_PIECE);
}

void lmdb_path_init(struct lmdb_path *path, uint16_t range, struct bytes key)
{
    ASSERT(key.size >= KEY_PIECE && key.size <= KEY_SIZE_MAX_STORED);
    path->range = range;
    path->key = key;
    path->last = key.size == KEY_PIECE ? 1 : last_level(key);
    memset(path->digests[0], 0, KEY_DIGEST);
    for (unsigned level = 0; level < path->last; level++)
        digest_on(path->digests[level], piece_of(key, level), path->digests[level + 1]);
}

struct bytes lmdb_path_name(const struct lmdb_path *path, uint8_t at[KEY_NAME_MAX])
{
    memcpy(at, path->key.at, KEY_PIECE);
    digest_on(path->digests[path->last], piece_of(path->key, path->last), at + KEY_PIECE);
    return bytes_of(at, KEY_NAME_MAX);
}

struct bytes lmdb_long_name(struct bytes key, uint8_t at[KEY_NAME_MAX])
{
    struct lmdb_path path;
    lmdb_path_init(&path, 0, key);
    return lmdb_path_name(&path, at);
}

/* The entry for the piece of a level, written to `at`. */
static MDB_val entry_of(const struct lmdb_path *path, unsigned level, uint8_t at[PIECE_NAME_MAX])
{
    ASSERT(level >= 1 && level <= path->last);
    struct bytes piece = piece_of(path->key, level);
    store_u16_be(at, path->range);
    memcpy(at + 2, path->key.at, 2);
    memcpy(at + PLACE, path->digests[1], KIN);
    memcpy(at + PLACE + KIN, path->digests[level], KEY_DIGEST);
    memcpy(at + FRONT, piece.at, piece.size);
    size_t size = FRONT + piece.size;
    if (level < path->last) at[size++] = 0;
    return (MDB_val){.mv_size = size, .mv_data = at};
}

static uint32_t checksum_of(MDB_val entry)
{
    return crc32c(0, entry.mv_data, entry.mv_size);
}

/* With MDB_NEXT *entry is where the cursor was. */
static int move_checked(MDB_cursor *pieces, MDB_val *entry, MDB_cursor_op move)
{
    MDB_val stored;
    int code = lmdb_cursor_move(pieces, entry, &stored, move);
    if (code != MDB_SUCCESS) return code;
    bool sound = entry->mv_size > FRONT && entry->mv_size <= PIECE_NAME_MAX &&
        stored.mv_size == sizeof(uint32_t) && load_u32(stored.mv_data) == checksum_of(*entry);
    return sound ? MDB_SUCCESS : MDB_CORRUPTED;
}

/* ---- walking */

/* To the first entry that is not below `from`. */
static int search_piece(struct lmdb_long_walk *walk, MDB_val from)
{
    MDB_val before = {0};
    walk->entry = from;
    int code = move_checked(walk->pieces, &walk->entry, MDB_SET_RANGE);
    if (code != MDB_SUCCESS && code != MDB_NOTFOUND) return code;
    int other = move_checked(walk->pieces, &before, code == MDB_SUCCESS ? MDB_PREV : MDB_LAST);
    if (other != MDB_SUCCESS && other != MDB_NOTFOUND) return other;
    if (code == MDB_NOTFOUND) return code;
    walk->entry = before;
    return move_checked(walk->pieces, &walk->entry, other == MDB_SUCCESS ? MDB_NEXT : MDB_FIRST);
}

/* The walk's key is cut behind `level` pieces; returns the front of the entries that can follow them. */
static MDB_val front_at(struct lmdb_long_walk *walk, unsigned level, uint8_t at[PIECE_NAME_MAX])
{
    walk->path.last = level;
    walk->path.key.size = (size_t)level * KEY_PIECE;
    return entry_of(&walk->path, level, at);
}

/* The walk's key has its pieces before `level`, and a move at that level came to `code`: goes down where keys go on,
 * and up where the entries of a level end, until a key is whole. */
static int arrive(struct lmdb_long_walk *walk, unsigned level, int code)
{
    struct lmdb_path *path = &walk->path;
    uint8_t name[PIECE_NAME_MAX];
    while (code == MDB_SUCCESS || code == MDB_NOTFOUND) {
        struct bytes entry = bytes_of_val(walk->entry);
        struct bytes front = bytes_of_val(front_at(walk, level, name));
        if (code == MDB_NOTFOUND || !bytes_have_prefix(entry, front)) {
            if (--level == 0) return MDB_NOTFOUND;
            walk->entry = entry_of(path, level, name);
            code = move_checked(walk->pieces, &walk->entry, MDB_SET_KEY);
            if (code == MDB_NOTFOUND) return MDB_CORRUPTED;
            if (code == MDB_SUCCESS) code = move_checked(walk->pieces, &walk->entry, MDB_NEXT);
            continue;
        }
        bool goes_on = entry.size == PIECE_NAME_MAX;
        struct bytes piece = bytes_of(entry.at + FRONT, goes_on ? KEY_PIECE : entry.size - FRONT);
        if (path->key.size + entry.size - FRONT > sizeof walk->key) return MDB_CORRUPTED;
        memcpy(walk->key + path->key.size, piece.at, piece.size);
        path->key.size += piece.size;
        if (!goes_on) return MDB_SUCCESS;
        digest_on(path->digests[level], piece, path->digests[level + 1]);
        code = search_piece(walk, front_at(walk, ++level, name));
    }
    return code;
}

int lmdb_long_seek(struct lmdb_long_walk *walk, uint16_t range, struct bytes from)
{
    uint8_t name[PIECE_NAME_MAX];
    memmove(walk->key, from.at, from.size);
    lmdb_path_init(&walk->path, range, bytes_of(walk->key, from.size));
    for (unsigned level = 1;; level++) {
        MDB_val wanted = entry_of(&walk->path, level, name);
        int code = search_piece(walk, wanted);
        bool follows = code == MDB_SUCCESS && level < walk->path.last &&
            bytes_equal(bytes_of_val(walk->entry), bytes_of_val(wanted));
        if (follows) continue;
        code = arrive(walk, level, code);
        return code == MDB_NOTFOUND && from.size == KEY_PIECE ? MDB_CORRUPTED : code;
    }
}

int lmdb_long_next(struct lmdb_long_walk *walk)
{
    return arrive(walk, walk->path.last, move_checked(walk->pieces, &walk->entry, MDB_NEXT));
}

struct bytes lmdb_lowest_name(struct bytes key, uint8_t at[KEY_PIECE + 1])
{
    memcpy(at, key.at, KEY_PIECE);
    at[KEY_PIECE] = 0;
    return bytes_of(at, KEY_PIECE + 1);
}

size_t lmdb_behind_head(struct bytes key, uint8_t *at)
{
    size_t size = KEY_PIECE;
    memmove(at, key.at, size);
    while (size > 0 && at[size - 1] == UINT8_MAX)
        size--;
    if (size > 0) at[size - 1]++;
    return size;
}

int lmdb_long_join(struct bytes *key, MDB_val rest, uint8_t at[KEY_SIZE_MAX_STORED])
{
    if (rest.mv_size > KEY_SIZE_MAX_STORED - KEY_PIECE) return MDB_CORRUPTED;
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return MDB_CORRUPTED;
    memcpy(at, key->at, KEY_PIECE);
    memcpy(at + KEY_PIECE, rest.mv_data, rest.mv_size);
    fault_guard_end(&guard);
    *key = bytes_of(at, KEY_PIECE + rest.mv_size);
    return MDB_SUCCESS;
}

/* ---- writing */

/* Whether any entry follows the same pieces as this one. */
static int has_sibling(MDB_cursor *pieces, MDB_val entry, bool *has_out)
{
    struct bytes front = bytes_of(entry.mv_data, FRONT);
    MDB_val first = val_of(front), stored;
    int code = lmdb_cursor_move(pieces, &first, &stored, MDB_SET_RANGE);
    *has_out = code == MDB_SUCCESS && bytes_have_prefix(bytes_of_val(first), front);
    return code == MDB_NOTFOUND ? MDB_SUCCESS : code;
}

static int pieces_open(struct kv_write *write)
{
    if (write->pieces != NULL) return MDB_SUCCESS;
    return mdb_cursor_open(write->txn, write->kv->pieces, &write->pieces);
}

/* Those that it shares with other keys are there already. */
int lmdb_pieces_add(struct kv_write *write, const struct lmdb_path *path)
{
    int code = pieces_open(write);
    for (unsigned level = 1; level <= path->last && code == MDB_SUCCESS; level++) {
        uint8_t name[PIECE_NAME_MAX], checksum[sizeof(uint32_t)];
        MDB_val entry = entry_of(path, level, name);
        MDB_val stored = val_of(bytes_of(checksum, sizeof checksum));
        store_u32(checksum, checksum_of(entry));
        code = lmdb_look_before_other(write, OTHER_PIECES, bytes_of_val(entry), false);
        if (code == MDB_SUCCESS)
            code = mdb_cursor_put(write->pieces, &entry, &stored, MDB_NOOVERWRITE);
        if (code == MDB_KEYEXIST) code = MDB_SUCCESS;
    }
    return code;
}

/* From the last one up to the first that another key needs. */
int lmdb_pieces_remove(struct kv_write *write, const struct lmdb_path *path)
{
    bool shared = false;
    int code = pieces_open(write);
    for (unsigned level = path->last; level >= 1 && !shared && code == MDB_SUCCESS; level--) {
        uint8_t name[PIECE_NAME_MAX];
        MDB_val entry = entry_of(path, level, name), found = entry, stored;
        code = lmdb_look_before_other(write, OTHER_PIECES, bytes_of_val(entry), true);
        if (code == MDB_SUCCESS) code = lmdb_cursor_move(write->pieces, &found, &stored, MDB_SET);
        if (code == MDB_NOTFOUND) return MDB_SUCCESS;
        if (code == MDB_SUCCESS) code = mdb_cursor_del(write->pieces, 0);
        if (code == MDB_SUCCESS) code = has_sibling(write->pieces, entry, &shared);
    }
    return code;
}

int lmdb_long_first(
    struct kv_write *write, uint16_t range, struct bytes name, struct lmdb_long_walk *walk_out)
{
    int code = pieces_open(write);
    if (code != MDB_SUCCESS) return code;
    walk_out->pieces = write->pieces;
    fault_steps_anew();
    return lmdb_long_seek(walk_out, range, bytes_of(name.at, KEY_PIECE));
}

/* To the first piece of a range's keys that begin with `bucket`, which may be empty. MDB_NOTFOUND: there is none. */
static int pieces_first(
    struct kv_write *write, uint16_t range, struct bytes bucket, MDB_val *entry_out)
{
    uint8_t at[4];
    store_u16_be(at, range);
    if (bucket.size > 0) memcpy(at + 2, bucket.at, 2);
    struct bytes front = bytes_of(at, 2 + bucket.size);
    MDB_val entry = val_of(front), stored;
    int code = pieces_open(write);
    if (code == MDB_SUCCESS) code = lmdb_cursor_move(write->pieces, &entry, &stored, MDB_SET_RANGE);
    if (code != MDB_SUCCESS) return code;
    *entry_out = entry;
    return bytes_have_prefix(bytes_of_val(entry), front) ? MDB_SUCCESS : MDB_NOTFOUND;
}

bool lmdb_has_long_keys(struct kv_write *write, uint16_t range)
{
    MDB_val ignored;
    return pieces_first(write, range, bytes_of(NULL, 0), &ignored) != MDB_NOTFOUND;
}

int lmdb_pieces_sweep(struct kv_write *write, uint16_t range, struct bytes bucket)
{
    for (;;) {
        MDB_val entry;
        int code = pieces_first(write, range, bucket, &entry);
        if (code == MDB_NOTFOUND) return MDB_SUCCESS;
        if (code == MDB_SUCCESS)
            code = lmdb_look_before_other(write, OTHER_PIECES, bytes_of_val(entry), true);
        if (code == MDB_SUCCESS) code = mdb_cursor_del(write->pieces, 0);
        if (code != MDB_SUCCESS) return code;
    }
}
