#ifndef STORAGE_FOLDER_FOLDER_H
#define STORAGE_FOLDER_FOLDER_H

#include "base/err.h"
#include "base/io.h"
#include "base/start_history.h"

/* The data folder of a node (docs/formats/folder.md):
 *   identity   text: format version, cluster id, node id, name, number of ranges, number in the cluster, CRC;
 *              replaced as a whole, by rename
 *   incarnation  text: how many times a node was started on this folder, and the last starts; replaced likewise
 *   last-start text: the settings that a node last served with; replaced likewise; may be absent
 *   new        empty; exists until the first start has created log and store: if one is missing later, it was lost
 *   lock       locked with flock() while a node runs
 *   wal/       log slots
 *   db/        the bottom store (LMDB)
 *   witness    where the log ended (wal/witness.c)
 * mode 0700, files 0600. */

/* All are opened. A folder stays of an earlier one until something is written that programs of that time could not
 * read: folder_raise_format(). */
enum {
    FOLDER_FORMAT_LEAST = 2,
    FOLDER_FORMAT_STRINGS = 3,
    FOLDER_FORMAT_COLLECTIONS = 4,
    FOLDER_FORMAT_USERS = 5, /* it may have users, whose rights older programs would not heed */
    FOLDER_FORMAT_COMPRESSION = 7, /* it may have compressed values */
    FOLDER_FORMAT = 8, /* from 6 on, it may have the records of the protocol with that number */
};

struct folder_identity {
    uint32_t format;
    uint8_t cluster_id[16];
    uint8_t node_id[16];
    char name[64]; /* letters, digits, '_', '.', '-' */
    uint32_t ranges;
    uint16_t node_number; /* in the cluster; 0: none yet */
    uint8_t restored_from
        [16]; /* cluster a backup was taken of, if this folder came from one; else zeros */
    uint64_t restored_lsn; /* and the LSN of the backup */
};

struct folder {
    char path[4000];
    char wal[4096];
    char db[4096];
    int lock_fd;
    struct folder_identity identity;
    bool new; /* nothing was ever served from it */
};

/* Fills in the paths of a folder that is not open. False: `path` is empty or too long. */
bool folder_init(struct folder *folder, const char *path);
/* Opens (creating if absent or empty, unless `existing`) and locks. On failure *detail is one
 * sentence that says what to do: ERR_BUSY (another process), ERR_MISMATCH (not our folder, or of a newer version),
 * ERR_PERMISSION, ERR_CORRUPT, ERR_NOT_FOUND. `wanted` gives name ("": one is made up) and ranges for creation;
 * ids of zeros are drawn at random. */
enum err folder_open(const char *path, bool existing, const struct folder_identity *wanted,
    struct folder *folder_out, char *detail, size_t detail_size) MUST_CHECK;
/* Unlocks it. */
void folder_close(struct folder *folder);
/* OK: folder_open() would create a new store there; ERR_NOT_FOUND: there is no such folder; ERR_EXISTS: it is not
 * empty, or not a folder. Changes nothing. */
enum err folder_check_empty(const char *path) MUST_CHECK;
/* Removes what a restore has left that was cut off, from a folder that is empty but for that. */
enum err folder_clear_restore(const char *path) MUST_CHECK;
/* Writes an identity file into an empty folder (restore), durably, and makes wal/ and db/ in it. */
enum err folder_write_identity(const char *path, const struct folder_identity *identity) MUST_CHECK;
/* Replaces the identity of an open folder, durably and atomically: with what is known after joining a cluster. */
enum err folder_rewrite_identity(
    struct folder *folder, const struct folder_identity *identity) MUST_CHECK;
bool folder_is_restored(const struct folder_identity *identity);
/* From now on, durably, the folder is of `format` at least: to be called before anything is written that earlier
 * programs could not read, so that they refuse it as that of a newer one. */
enum err folder_raise_format(struct folder *folder, uint32_t format) MUST_CHECK;
/* Marks the folder as new or as used, durably. Mark it as used before the first client is served. */
enum err folder_set_new(struct folder *folder, bool new) MUST_CHECK;
/* The mark, without changing anything in the folder. */
bool folder_is_new(const char *path);
/* Adds one more start, durably. ERR_CORRUPT: the record of the starts is damaged; ERR_MISMATCH: it is of a newer
 * version. */
enum err folder_count_start(struct folder *folder, struct start_history *history_out) MUST_CHECK;
/* What folder_count_start() would find there. Changes nothing. */
enum err folder_check_incarnation(const char *path) MUST_CHECK;
/* Reads the identity without changing anything in the folder (verify). ERR_NOT_FOUND: no such file; others as
 * folder_open(). */
enum err folder_read_identity(const char *path, struct folder_identity *identity_out, char *detail,
    size_t detail_size) MUST_CHECK;

#define FOLDER_NOTE_NAME "last-start"
enum { FOLDER_NOTE_MAX = 64 << 10 };

struct folder_note {
    char lines[FOLDER_NOTE_MAX + 1]; /* as they were given to folder_write_note(), and a NUL */
    bool foreign; /* it belongs neither to this user nor to root, or others can write to it */
};

/* Reads the note of the last start, without changing anything. ERR_NOT_FOUND: there is none; ERR_CORRUPT;
 * ERR_MISMATCH: it is of a newer version. */
enum err folder_read_note(const char *path, struct folder_note *note_out) MUST_CHECK;
/* Replaces it, durably and atomically, unless it has these lines already. */
enum err folder_write_note(const struct folder *folder, struct bytes lines) MUST_CHECK;

/* 128 random bits from the system. */
enum err folder_random_id(uint8_t id_out[16]) MUST_CHECK;

enum { FOLDER_IDENTITY_MAX = 512 };
/* Writes the identity file's text to `at`, which has room for FOLDER_IDENTITY_MAX; returns its size. */
size_t folder_identity_encode(char *at, const struct folder_identity *identity);
/* ERR_CORRUPT, or ERR_MISMATCH: whole, but of a format that is not read here, which identity_out->format says. */
enum err folder_identity_decode(struct bytes text, struct folder_identity *identity_out) MUST_CHECK;
/* 1 to 63 letters, digits, '_', '-' and '.', not beginning with a dot. */
bool folder_name_valid(const char *name);

#endif
