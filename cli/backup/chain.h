#ifndef CLI_BACKUP_CHAIN_H
#define CLI_BACKUP_CHAIN_H

#include "cli/backup/hold.h"
#include "cli/backup/prefetch.h"
#include "cli/backup/time_text.h"
#include "storage/archive/encryption.h"

/* A *chain* is all that a directory or S3 prefix has of one cluster: full backups, and log segments (*pieces*). After
 * an error `detail` has the message. */

enum {
    CHAIN_GAP_MS = 2000, /* a longer time between two points is shown as a gap */
    CHAIN_IDLE_MS = 5000, /* how often the backup of an idle cluster renews its marker */
    CHAIN_MISS_MS = CHAIN_IDLE_MS + 1500, /* a restore may miss its time by so much */
};

/* A full backup whose head has been read. */
struct chain_base {
    const struct backup_name *name;
    uint64_t position;
    int64_t time_ms; /* of its consistent point */
    size_t first_piece; /* the first log segment that may have later entries */
};

/* The metadata of a log segment. */
struct chain_link {
    struct backup_name previous; /* the previous segment; an empty text if the log began anew */
    struct backup_name
        base; /* the writer's last full backup; an empty text if it had none, or was of 0.8.0 */
    bool had_base;
    int64_t idle_ms; /* the time of the idle marker before the segment; 0: none, or not stated */
    int64_t first_event_ms, last_event_ms; /* of its flushes and drops; 0: it has none */
};

/* Zeroed at first. It must stay where it is. */
struct chain {
    char place[PATH_MAX], path[PATH_MAX + BACKUP_NAME_SIZE];
    const struct encryption_key *key; /* NULL, or points to `own_key` */
    struct encryption_key own_key;
    struct encryption_memo memo;
    struct backup_folder all, own; /* of all clusters; of the selected one */
    /* The read position: */
    struct backup_point point;
    int64_t time_ms, base_ms; /* of the point, and of its full backup */
    struct log_replay *replay; /* gets the entries; may be NULL */
    struct chain_link link; /* of the last log segment */
    /* By id: the quorum and gossip buckets that the replay has created, and which therefore have no keys. */
    char created[NODE_BUCKETS_MAX][sizeof((struct backup_bucket *)0)->name];
    struct hold *hold; /* on the full backup of a seek */
    struct prefetch *prefetch;
    enum err (*on_events)(void *ctx, const struct log_entry *entry); /* may be NULL */
    void *ctx;
    char detail[1024];
};

/* Lists the files at the location `place`. */
enum err chain_open(
    struct chain *chain, const char *place, const struct encryption_key *key) MUST_CHECK;
/* Lists them again. chain_select() must follow. */
enum err chain_list(struct chain *chain) MUST_CHECK;
void chain_close(struct chain *chain);
/* Takes the files whose names have the first digits of this id. ERR_NOMEM. */
enum err chain_select(struct chain *chain, const char *cluster_id) MUST_CHECK;
/* Sets chain->path to this file's path, and returns it. */
const char *chain_path(struct chain *chain, const struct backup_name *name);

/* Moves the point to a full backup. */
enum err chain_read_base(
    struct chain *chain, const struct backup_name *name, struct chain_base *base_out) MUST_CHECK;
/* Moves the point to the end of a log segment. `follows`: its entries must lead there from the current point. */
enum err chain_read_piece(
    struct chain *chain, const struct backup_name *name, bool follows) MUST_CHECK;
/* Appends the content of a log segment's first block. */
void chain_put_link(struct buffer *out, const struct backup_name *name,
    const struct backup_name *previous, const struct backup_name *base, int64_t idle_ms);
/* Explains that the log from the position `reached` up to this segment's end is missing. Returns ERR_GAP. */
enum err chain_explain_missing(
    struct chain *chain, const struct backup_name *name, uint64_t reached);

/* Reads up to the last point that is neither later than `time_ms` nor beyond `position`. Then `path` has its full
 * backup, and `replay` the log after that. */
enum err chain_seek(struct chain *chain, int64_t time_ms, uint64_t position) MUST_CHECK;
/* Like chain_seek(), but finds the newest full backup that was made within the log segment, before all its flushes and
 * drops. ERR_NOT_FOUND: there is none. */
enum err chain_seek_within(struct chain *chain, const struct backup_name *piece) MUST_CHECK;

/* ---- chain_survey.c ---- */

/* Reads a full backup, prints what is wrong with it, and returns the exit code. */
typedef int backup_verifier(
    const char *path, const struct encryption_key *key, struct backup_info *info_out);
/* Prints what can be restored of each cluster, or of one, and returns the exit code. With verify() it reads all. */
int chain_survey(struct chain *chain, const char *cluster_id, backup_verifier *verify);
/* Finds the log segment with the flush or drop that has this id in the survey, in this cluster if one is given. NULL:
 * there is none. */
const struct backup_name *chain_find_event(
    const struct chain *chain, const char *id, const char *cluster_id);

#endif
