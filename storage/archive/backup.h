#ifndef STORAGE_ARCHIVE_BACKUP_H
#define STORAGE_ARCHIVE_BACKUP_H

#include "base/buffer.h"
#include "storage/archive/log_replay.h"
#include "storage/kv/range_check.h"

/* Backup, restore and verification. The file is our own format (docs/formats/backup.md): a header with the store's
 * identity, where each range was at its moment, zstd-compressed blocks of entries, each with its CRC32C, and a footer
 * with counts. Never a copied LMDB file.
 *
 * What is in it comes from images (storage/engine/image.h) of one node or of several, as blocks (part.h); here they
 * become one file. */

/* Writes a file. After an error the file cannot be finished. */
struct backup_writer {
    struct backup_codec codec;
    struct backup_footer footer; /* so far */
};
/* Appends the begin of the file to `out`. `ranges`: of all, 0 to header->ranges. */
enum err backup_writer_begin(struct backup_writer *writer, const struct backup_header *header,
    const struct backup_range *ranges, struct buffer *out) MUST_CHECK;
/* The block, of backup_part_next(), is the next of the file: it gets its place. */
void backup_writer_add(struct backup_writer *writer, uint8_t *block, size_t size);
/* Appends the end. */
enum err backup_writer_end(struct backup_writer *writer, struct buffer *out) MUST_CHECK;
/* Appends, in place of the end, why there is none. */
enum err backup_writer_give_up(
    struct backup_writer *writer, const char *why, struct buffer *out) MUST_CHECK;

/* Parses a file while it passes by, and checks every checksum and that it ends as it should. Without `take`, it keeps
 * no entries and does not look at them. Zeroed at first. */
struct backup_check {
    /* May be set: gets each block of entries, unpacked. Its error ends the check; ERR_CORRUPT: they are malformed. */
    enum err (*take)(struct backup_check *check, struct bytes entries);
    struct backup_header header;
    struct backup_range *ranges; /* 0 to header.ranges; NULL: they have not come yet */
    uint64_t entries, expected; /* passed so far; about how many there are */
    uint64_t bytes;
    bool complete; /* the file has ended as it should */
    char detail[300]; /* what is wrong, once something is */
    /* its own */
    uint8_t head[BACKUP_HEADER_SIZE];
    size_t head_size;
    struct backup_codec codec;
    struct backup_block block;
    uint64_t left; /* bytes of the block that are to come */
    uint64_t blocks;
    uint64_t block_at; /* where the block begins */
    uint32_t checksum;
    struct buffer kept, raw; /* a block that is looked into, as it is stored and unpacked */
};
void backup_check_deinit(struct backup_check *check);
/* The next bytes of the file. ERR_CORRUPT; ERR_CLOSED: the node has given up; ERR_MISMATCH: header.format is not
 * read here. With these, `detail` says why. */
enum err backup_check_take(struct backup_check *check, struct bytes bytes) MUST_CHECK;

/* The latest time that a range had at the moment of the backup, once the ranges have come. */
int64_t backup_check_time(const struct backup_check *check);

/* What a salvaged file lacks. Each text names the ranges: "range 3", "ranges 0, 3, 9". */
struct backup_losses {
    bool is_salvaged;
    struct backup_loss {
        uint32_t count, used; /* ranges; and those among them that some bucket uses */
        char text[400];
    } in_doubt, gone, former; /* the last are among those that are gone */
    bool has_old_meta; /* range 0 is in doubt */
    bool lacks_meta, lacks_functions; /* the file has nothing of range 0; of range 1 */
};
/* Once the ranges have come. */
struct backup_losses backup_check_losses(const struct backup_check *check);
/* Returns a version that no client has seen: neither in the cluster that had reached `highest` at `backup_ms` and has
 * run on since, nor in one that was restored earlier. A restore at `now_ms` goes on from there. */
uint64_t backup_version_floor(uint64_t highest, int64_t backup_ms, int64_t now_ms);

struct backup_info {
    struct backup_losses losses;
    char cluster_id[33];
    char name[64];
    uint32_t format, ranges;
    uint32_t nodes; /* that it came from */
    uint64_t end_lsn; /* of the log of the node that was asked */
    int64_t wall_ms; /* when it was begun */
    int64_t time_ms; /* of the cluster at the moment: what its keys expire by */
    uint64_t position; /* point_position() */
    uint64_t entries;
    uint64_t keys; /* of clients among them, without those that had expired */
    uint64_t users;
    uint64_t bytes;
    uint32_t checksum; /* of the whole file: tells it from others */
    bool encrypted;
};

/* What a backup has of a bucket of clients, without expired keys and without its staging area. */
struct backup_bucket {
    char name[65]; /* empty: it does not exist */
    uint64_t keys, bytes; /* with the parts of its collections */
    bool is_leaderless; /* of mode quorum or gossip, whose keys no log has */
};

struct encryption_key; /* storage/archive/encryption.h */

/* What a reader of a backup does beside checking it. Each field may be zero. */
struct backup_observer {
    void *ctx;
    void (*progress)(void *ctx, uint64_t done, uint64_t total);
    /* Gets the content of each checked block of entries, for backup_entry_next(). Its error ends the reading. */
    enum err (*entries)(void *ctx, struct bytes raw);
    struct backup_bucket *buckets; /* NODE_BUCKETS_MAX, by number: are filled in */
    /* When all is read and `buckets` are filled in, but before a folder appears. Its error ends the reading. */
    enum err (*accept)(void *ctx, char *detail, size_t detail_size);
    int64_t now_ms; /* keys that expire by then, or by the backup's time, do not count */
    bool skips_versions; /* a restored data directory goes on from backup_version_floor() */
    /* Stands in for the file, as an encryption_source that writes the reader's `detail` if it fails. */
    enum err (*read)(void *source, void *to, size_t size, size_t *size_out);
    void *source;
    struct backup_point *point; /* is set to that of the file, before any entries are given */
    bool
        needs_all_ranges; /* a salvaged file that lacks one ends with ERR_INVALID, before any entry is given */
    bool only_point; /* the rest of the file is not read */
    bool is_piece; /* the file must be a piece of the log, and entries() gets its blocks */
    /* The backup is read as if it were made at `replayed`, to which this log leads. */
    struct log_replay *replay;
    const struct backup_point *replayed;
};
/* Reads a whole backup file and checks every checksum. `key` is for an encrypted one, and may be NULL; ERR_PERMISSION
 * if it is not the file's. `observer` may be NULL. `detail` gets one sentence.
 *
 * Unless `folder` is NULL, the backup is restored there. It must be absent or empty (ERR_EXISTS): builds a temporary
 * folder beside it, syncs, renames. Every range of the restored store has RANGE_META_GENESIS: a node that starts on it
 * is a new cluster. Of range 0 only buckets and users are restored. */
enum err backup_read(const char *file, const struct encryption_key *key, const char *folder,
    const struct backup_observer *observer, struct backup_info *info_out, char *detail,
    size_t detail_size) MUST_CHECK;

/* Verifies a stopped node's folder: identity, log, every stored value. found() gets a sentence
 * for each damage (which file, range, key, LSN). ERR_CORRUPT if there was any; ERR_BUSY if a node
 * runs on it. Other errors say in `detail` why it could not be verified, if there is more to say: ERR_MISMATCH, it is
 * of a newer version. `checker` (may be NULL) gets the data ranges as of their last checkpoint; with OK, `detail` may
 * say that it could not check all of them. Changes nothing. */
enum err folder_verify(const char *folder, const struct range_checker *checker,
    void (*found)(void *ctx, const char *sentence), void *ctx, uint64_t *values_out,
    uint64_t *records_out, char *detail, size_t detail_size) MUST_CHECK;

#endif
