#ifndef STORAGE_ARCHIVE_BACKUP_FORMAT_H
#define STORAGE_ARCHIVE_BACKUP_FORMAT_H

#include <stdbool.h>

#include "base/buffer.h"
#include "base/stored.h"
#include "storage/effect.h"
#include "storage/memtable/memtable.h"

/* The bytes of a backup file (docs/formats/backup.md): a header, blocks, a footer block. Pure:
 * no files, no clock. Decoding treats every byte as hostile: sizes are bounded before anything
 * is allocated or read. */

/* A word of the User-Agent of a command that can restore a log with EFFECT_PATCH_KEY. */
#define BACKUP_READS_KEY_PATCHES "key-patches"

enum {
    BACKUP_FORMAT = 9,
    BACKUP_FORMAT_PAGES = 8, /* is written of a cluster that has never had a module's type */
    BACKUP_FORMAT_LAYOUTS =
        7, /* is written of a cluster that has never had a string in several parts */
    BACKUP_FORMAT_USERS = 6, /* is written of a cluster without layouts */
    BACKUP_FORMAT_COLLECTIONS = 5, /* is written of a cluster without users */
    BACKUP_FORMAT_STRINGS = 4, /* is written of a cluster that has never had collections */
    BACKUP_FORMAT_LEAST =
        2, /* is still read: one node's backup, ordered by range; 3 has no records */
    BACKUP_HEADER_SIZE = 256,
    BACKUP_BLOCK_HEAD_SIZE = 32,
    BACKUP_RAW_TARGET = 1 << 20, /* a block is closed when it has this much */
    BACKUP_RAW_MAX = 64 << 20, /* one entry may be larger than the target */
    BACKUP_STORED_MAX = BACKUP_RAW_MAX + (BACKUP_RAW_MAX >> 7),
    BACKUP_ENTRY_HEAD = 16,
    BACKUP_RANGE_SIZE = 104,
    BACKUP_RANGE_SIZE_LEAST = 24, /* in BACKUP_FORMAT_LEAST */
};

/* A value's version has 48 bits in the store, and LSNs are kept below that, too. */
#define BACKUP_LSN_END (UINT64_C(1) << 48)

/* Returns the protocol level that came with a format from BACKUP_FORMAT_COLLECTIONS on. */
static inline uint16_t backup_format_level(uint32_t format)
{
    return (uint16_t)(format - 1);
}

struct backup_header {
    uint8_t cluster_id[16];
    char name[64];
    uint32_t ranges; /* data ranges; ids 0..ranges occur */
    uint64_t lsn; /* of the log of the node that was asked: a new log begins after it */
    int64_t wall_ms; /* when it was begun */
    uint32_t format; /* the oldest that has all its content; 0: BACKUP_FORMAT_STRINGS */
    bool is_piece; /* its blocks have entries of the log: piece.h */
    bool is_salvaged; /* its ranges are of different moments, and have flags */
};

enum backup_kind {
    BACKUP_ENTRIES = 1,
    BACKUP_RANGES = 2, /* the first block, and no other */
    BACKUP_FOOTER = 3,
    BACKUP_FAILURE = 4, /* instead of a footer: a sentence that says why there is no more */
};

struct backup_footer {
    uint64_t entries;
    uint64_t blocks; /* before the footer */
    uint64_t bytes; /* of the file before the footer */
};
enum { BACKUP_FOOTER_SIZE = 24 };

/* Encoders write all bytes of `at`; decoders check every field. */
void backup_header_encode(uint8_t at[BACKUP_HEADER_SIZE], const struct backup_header *header);
/* ERR_CORRUPT: not a backup, or damaged. ERR_MISMATCH: of a format that is not read here. *format_out says which. */
enum err backup_header_decode(const uint8_t at[BACKUP_HEADER_SIZE],
    struct backup_header *header_out, uint32_t *format_out) MUST_CHECK;
void backup_footer_encode(uint8_t at[BACKUP_FOOTER_SIZE], const struct backup_footer *footer);
/* ERR_CORRUPT. */
enum err backup_footer_decode(struct bytes raw, struct backup_footer *footer_out) MUST_CHECK;

/* The chain of checksums: each block's checksum is seeded with the one
 * before, the first with the header's, so that a block that is missing, moved or of another file
 * is detected like a flipped bit. One codec writes or reads one file, from its start. */
struct backup_codec {
    uint32_t chain;
    uint32_t sequence;
};
/* Returns the codec for the first block behind this header. */
struct backup_codec backup_codec_of(const uint8_t header[BACKUP_HEADER_SIZE]);
/* Appends one block with the content `raw` to `out`. ERR_NOMEM. */
enum err backup_pack(struct backup_codec *codec, enum backup_kind kind, struct bytes raw,
    struct buffer *out) MUST_CHECK;
/* The same in two steps, of which the first may be done elsewhere and for several blocks at once: a block without its
 * place in the file, and giving it that place, which is the next one. */
enum err backup_pack_unplaced(
    enum backup_kind kind, uint32_t entries, struct bytes raw, struct buffer *out) MUST_CHECK;
void backup_place(struct backup_codec *codec, uint8_t *block);
/* ERR_CORRUPT: these bytes are not the head of a block of entries. *size_out: of the whole block. */
enum err backup_unplaced_size(
    const uint8_t at[BACKUP_BLOCK_HEAD_SIZE], size_t *size_out) MUST_CHECK;

struct backup_block {
    enum backup_kind kind;
    uint32_t raw_size;
    uint32_t stored_size;
    uint32_t entries; /* how many it has, as its head says; 0 in format 2 */
    uint32_t checksum;
    uint32_t expected; /* seed and head, so far */
    bool compressed;
};
/* Reads the head of the next block; its stored_size bytes follow. ERR_CORRUPT. */
enum err backup_block_head(struct backup_codec *codec, const uint8_t at[BACKUP_BLOCK_HEAD_SIZE],
    struct backup_block *block_out) MUST_CHECK;
/* Checks the block and decompresses it into `raw`, whose earlier content is dropped. ERR_CORRUPT, ERR_NOMEM. */
enum err backup_unpack(struct backup_codec *codec, const struct backup_block *block,
    struct bytes stored, struct buffer *raw) MUST_CHECK;

/* One key of the image. `key` is bucket-prefixed; value.flags is its type (storage/effect.h). */
struct backup_entry {
    uint16_t range;
    struct bytes key;
    struct value value;
};
/* When it is gone; 0: never. Of a record, which has its expiry in it: when it shows nothing any more. */
int64_t backup_entry_expires(const struct backup_entry *entry);
/* Appends the entry to a block's content. ERR_NOMEM. */
enum err backup_entry_append(struct buffer *raw, const struct backup_entry *entry) MUST_CHECK;
/* Reads the first entry, which borrows, and advances *rest. `ranges`: as in the header. ERR_NOT_FOUND at the end,
 * ERR_CORRUPT. */
enum err backup_entry_next(
    struct bytes *rest, uint32_t ranges, struct backup_entry *entry_out) MUST_CHECK;

/* Flags of a range in a salvaged file. */
enum {
    BACKUP_RANGE_IN_DOUBT =
        1, /* no leader has confirmed this replica, so it may lack acknowledged writes */
    BACKUP_RANGE_GONE =
        2, /* no replica was found. With IN_DOUBT, a former replica's data stands in */
    BACKUP_RANGE_UNUSED = 4, /* no bucket's layout has keys there */
};

/* Where one range was at its moment. The block has all of them, ranges 0 to header.ranges, in order. What format 2 does
 * not have is zero. */
struct backup_range {
    uint64_t index; /* of the last entry that was applied */
    uint64_t term; /* its term */
    uint64_t hash; /* rolling hash over all that was applied */
    int64_t wall_ms;
    uint64_t entries; /* about how many follow; for showing progress */
    char node[64]; /* name of its leader, which has sent it */
    uint8_t flags;
};
/* As for entries. */
enum err backup_range_append(struct buffer *raw, const struct backup_range *range) MUST_CHECK;
enum err backup_range_next(
    struct bytes *rest, uint32_t format, struct backup_range *range_out) MUST_CHECK;

#endif
