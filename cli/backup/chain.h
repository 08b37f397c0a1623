#ifndef CLI_BACKUP_CHAIN_H
#define CLI_BACKUP_CHAIN_H

#include <limits.h>

#include "cli/backup/backup_folder.h"
#include "cli/backup/place.h"
#include "cli/common/cli.h"
#include "storage/archive/encryption.h"

/* A *chain* is all that a folder or S3 prefix has of one cluster: full backups, and the pieces of its log. After an
 * error `detail` has a sentence. */

enum { CHAIN_GAP_MS = 2000 }; /* a longer time between two points is shown as a gap */

/* A full backup whose head has been read. */
struct chain_base {
    const struct backup_name *name;
    uint64_t position;
    int64_t time_ms; /* of its moment */
    size_t first_piece; /* the first that may have entries behind it */
};

/* Zeroed at first. It must stay where it is. */
struct chain {
    char place[PATH_MAX], path[PATH_MAX + BACKUP_NAME_SIZE];
    const struct encryption_key *key; /* NULL, or the next member */
    struct encryption_key own_key;
    struct encryption_memo memo;
    struct backup_folder all, own; /* of all clusters; of the selected one */
    /* Where reading has got to: */
    struct backup_point point;
    int64_t time_ms, base_ms; /* of the point, and of its full backup */
    struct log_replay *replay; /* gets the entries; may be NULL */
    enum err (*on_events)(void *ctx, const struct log_entry *entry); /* may be NULL */
    void *ctx;
    char detail[1024];
};

/* Lists the place. */
enum err chain_open(
    struct chain *chain, const char *place, const struct encryption_key *key) MUST_CHECK;
void chain_close(struct chain *chain);
/* Takes the files whose names have the first digits of this id. ERR_NOMEM. */
enum err chain_select(struct chain *chain, const char *cluster_id) MUST_CHECK;
/* Selects the cluster that was being backed up at this time. ERR_INVALID: there were two. */
enum err chain_select_at(struct chain *chain, int64_t time_ms) MUST_CHECK;
/* Returns chain->path, with this file's. */
const char *chain_path(struct chain *chain, const struct backup_name *name);

/* Moves the point to a full backup. */
enum err chain_read_base(
    struct chain *chain, const struct backup_name *name, struct chain_base *base_out) MUST_CHECK;
/* Moves the point to the end of a piece. `follows`: its entries must lead there from the present point.
 * *previous_out: the piece that was written before it; an empty text if the log began anew. */
enum err chain_read_piece(struct chain *chain, const struct backup_name *name, bool follows,
    struct backup_name *previous_out) MUST_CHECK;
/* Appends the content of a piece's first block, which says just that. */
void chain_put_link(
    struct buffer *out, const struct backup_name *name, const struct backup_name *previous);
/* Explains that the log from the position `reached` up to this piece's end is missing. Returns ERR_GAP. */
enum err chain_explain_missing(
    struct chain *chain, const struct backup_name *name, uint64_t reached);

/* Reads up to the last point that is neither later than `time_ms` nor beyond `position`. Then `path` has its full
 * backup, and `replay` the log behind that. */
enum err chain_seek(struct chain *chain, int64_t time_ms, uint64_t position) MUST_CHECK;
/* Like chain_seek(), but finds the newest full backup that was made within the piece, before all its flushes and
 * drops. ERR_NOT_FOUND: there is none. */
enum err chain_seek_within(struct chain *chain, const struct backup_name *piece) MUST_CHECK;

/* A time in RFC 3339, with milliseconds. */
struct figure chain_time_text(int64_t time_ms);
bool chain_time_parse(const char *text, int64_t *time_ms_out);

/* ---- chain_survey.c ---- */

/* Reads a full backup, complains of what is wrong with it, and returns the exit code. */
typedef int backup_verifier(
    const char *path, const struct encryption_key *key, struct backup_info *info_out);
/* Prints what can be restored of each cluster, or of one, and returns the exit code. With verify() it reads all. */
int chain_survey(struct chain *chain, const char *cluster_id, backup_verifier *verify);
/* Finds the piece with the flush or drop that has this id in the survey. NULL: there is none. */
const struct backup_name *chain_find_event(const struct chain *chain, const char *id);

#endif
