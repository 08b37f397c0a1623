#ifndef STORAGE_KV_COMPRESSION_H
#define STORAGE_KV_COMPRESSION_H

#include <zstd.h>

#include "base/buffer.h"
#include "storage/kv/kv.h"
#include "storage/value_arena.h"

/* Compresses each value of a store by itself, with zstd and a dictionary that is trained on earlier values
 * (docs/decisions/0088-data-larger-than-memory.md). Both implementations of kv_ops use it, and their callers see only
 * plain values. */

enum { COMPRESSION_DICTIONARY_SIZE = 16 << 10, DICTIONARIES_MAX = 256 };

/* Loads the store's dictionaries; new ones get up to `dictionary_size` bytes. Compression is off at first. A damaged
 * dictionary is no error here: the next commit repairs it from its second copy, or else its values are ERR_CORRUPT. */
enum err compression_open(const struct kv_ops *ops, struct kv *kv, size_t dictionary_size,
    struct compression **compression_out) MUST_CHECK;
void compression_close(struct compression *compression);
/* Any thread may call this. Programs before 0.9.0 report a compressed value as damaged. */
void compression_enable(struct compression *compression);
bool compression_is_enabled(const struct compression *compression);
/* Returns the number of dictionaries of which compression_open() found a copy damaged. */
uint32_t compression_damage(const struct compression *compression);

/* ---- for writers, on any thread ---- */

/* Returns the value to store. If it is compressed, its bytes were appended to `out`. */
struct value compression_pack(
    struct compression *compression, uint16_t range, const struct value *value, struct buffer *out);
/* Adds new and repaired dictionaries to the transaction. Call it before every commit, and compression_committed() after
 * a successful one. */
enum err compression_save(struct compression *compression, struct kv_write *write) MUST_CHECK;
void compression_committed(struct compression *compression);
/* Returns by how many bytes an undamaged stored value is smaller than the plain one. */
int64_t compression_saving(const struct value *stored);

/* ---- for readers ---- */

/* Which values are decompressed. The others are checked as usual, and returned with their size and bytes.at NULL. */
enum unpack {
    UNPACK_ALL,
    UNPACK_FOR_HEADER, /* those with value_needs_bytes() */
    UNPACK_NONE,
    UNPACK_AS_STORED, /* none, but they keep their compressed bytes and is_compressed */
};

/* Belongs to one reader, and is zeroed at first. */
struct decompressor {
    enum unpack unpacks;
    ZSTD_DCtx *context;
    struct buffer frame;
    struct value_arena values;
};

void decompressor_deinit(struct decompressor *decompressor);
/* Replaces the bytes of a compressed value, which has passed its checksum, with the plain ones. They go to `scratch`,
 * or to decompressor->values if that is NULL. ERR_CORRUPT: its dictionary is lost. ERR_NOMEM. */
enum err compression_unpack(const struct compression *compression,
    struct decompressor *decompressor, struct buffer *scratch, struct value *value) MUST_CHECK;

/* ---- for snapshots, which take compressed values to another store ---- */

/* Finds the dictionary of a compressed value. Its bytes last as long as the store. ERR_CORRUPT: it is lost. */
enum err compression_dictionary_of(const struct compression *compression, const struct value *value,
    uint8_t *id_out, struct bytes *dictionary_out) MUST_CHECK;

/* Converts the values of one snapshot for this store. It is zeroed at first. One thread may add and check while another
 * converts the values that were checked before. */
struct importer {
    struct import {
        struct dictionary *sent; /* NULL: the sender has not sent this id */
        bool is_placed;
        int local_id; /* once it is placed; -1: this store does not take it */
    } by_id[DICTIONARIES_MAX];
    struct decompressor decompressor;
    struct buffer plain, stored;
};

void importer_deinit(struct importer *importer);
/* Copies a dictionary of the sender. ERR_INVALID: the id came before, or the bytes are no dictionary. */
enum err importer_add(struct importer *importer, uint8_t id, struct bytes dictionary) MUST_CHECK;
/* Returns whether a compressed value has a sound header, which names a dictionary that was added. */
bool importer_accepts(const struct importer *importer, const struct value *value);
/* Turns an accepted value into one for kv_ops.put_packed(), which lasts until the next call. Call it in that write
 * transaction. The store imports the dictionary unless it has it. If compression is off or no id is left for imports,
 * the value is decompressed and stored like a new one. ERR_CORRUPT: that has failed. ERR_NOMEM. */
enum err importer_convert(struct importer *importer, struct compression *compression,
    uint16_t range, struct value *value) MUST_CHECK;

#endif
