#ifndef CLI_BACKUP_BACKUP_H
#define CLI_BACKUP_BACKUP_H

#include <stdatomic.h>

#include "cli/backup/backup_drop.h"
#include "cli/backup/backup_folder.h"
#include "cli/backup/backup_key.h"
#include "cli/backup/place.h"
#include "cli/backup/shell.h"
#include "cli/common/operator.h"
#include "cli/common/result.h"

/* The parts of `duramen backup`. A function that fails here has printed an error. */

struct backup_input {
    struct operator_input operator; /* with --out, --key-file and --local */
    const char *dir, *after, *make_key;
    uint64_t every_ms, after_ms;
    uint32_t keep; /* 0: not given */
    uint64_t retain_ms; /* 0: not given */
    bool continuous, retire;
    const struct encryption_key *key; /* NULL: no encryption */
};

/* ---- backup.c: what --out names ---- */

/* Where a backup goes. */
enum backup_place {
    PLACE_NONE, /* unusable; an error was printed */
    PLACE_FILE, /* a new file, or one that is replaced once the new one is complete */
    PLACE_STREAM, /* a device or a pipe: it is written to directly, and never replaced */
};

/* Examines the destination before anything is copied. The caller frees *path_out, which has a symlink resolved. */
enum backup_place backup_judge_place(const char *out, char **path_out);
/* Returns -1 after printing an error. Waits a few seconds for a pipe's reader. */
int backup_open_stream(const char *out);

/* ---- backup_fetch.c: from a node into a stream or a file ---- */

enum fetched {
    FETCHED,
    FETCH_BROKE_OFF, /* a node had begun to send; another one may succeed */
    FETCH_FAILED,
    FETCH_UNWRITABLE, /* writing to the destination has failed */
    FETCH_UNVERIFIED, /* it was stored, but reading it back has failed */
};

/* Verifies the checksums as the bytes pass. `name` is the stream's name in error messages. */
enum fetched backup_fetch_stream(struct operator_input *input, const struct encryption_key *key,
    int fd, const char *name, struct backup_losses *losses_out);

/* A file under its temporary name, locked against other backups. It is removed unless it gets its real name, also if
 * SIGTERM ends the process. */
struct partial {
    const char *path; /* borrowed */
    int fd;
    bool named;
    /* An object in S3 appears atomically under its real name. So it needs only partial_fill(), with `fd` -1. That
     * writes the digits of the cluster's id to this position in `path`. */
    char *cluster_at;
    bool is_scheduled; /* as in struct s3_upload */
};
/* Takes over what a killed process has left under that name. */
bool partial_open(struct partial *partial, const char *path);
/* Fills the file from its start, syncs it, reads it back from the disk and verifies it. With FETCH_UNWRITABLE
 * and FETCH_UNVERIFIED, *info_out has at most the cluster's id. */
enum fetched partial_fill(struct partial *partial, struct operator_input *input,
    const struct encryption_key *key, struct backup_info *info_out);
/* Renames the file to its real name, durably. */
bool partial_rename(struct partial *partial, const char *path);
void partial_close(struct partial *partial);

/* As backup_read(), but from the disk, and without leaving the file in the page cache. `drops` (may be NULL) gets the
 * sizes of its buckets. */
enum err backup_read_back(const char *path, const struct encryption_key *key,
    struct backup_drops *drops, struct backup_info *info_out, char *detail,
    size_t detail_size) MUST_CHECK;

/* ---- backup_finish.c: what follows a verified file ---- */

void backup_start_after(
    const struct backup_input *input, const char *path, struct shell *shell_out);
/* Runs --after and, if that succeeds, reports the success to the cluster. Prints the result, which calls the file
 * `name`. `removed` has the paths of the old backups that were removed, and `kept` of those kept because of a drop in
 * size; both may be NULL. `oldest_ms` is the time of the directory's oldest backup, or 0. Returns the exit code. */
int backup_finish(struct backup_input *input, const char *path, const char *name,
    const struct backup_info *info, json_t *removed, json_t *kept, int64_t oldest_ms);

/* ---- backup_series.c: --dir ---- */

/* One backup, or with --every one after the other until a signal ends the process. Returns the exit code. */
int backup_series(struct backup_input *input);

struct series {
    struct backup_input *input;
    struct operator_input named; /* as on the command line */
    char cluster_id[33]; /* of the last backup; "": there was none */
    bool denied_status; /* the user has no permission for /status */
    bool is_extra; /* the next backup is outside the schedule */
    /* The next backup is extra if the last planned one is younger than --every. */
    bool has_restarted;
    int64_t
        own_ms; /* Later backups in the directory were made by other commands, outside the schedule; 0: unknown. */
};
/* A round sets this as it goes. Another process may watch it. */
struct round_result {
    struct backup_name name;
    atomic_bool is_made; /* there is a new file of that name */
    bool is_finished; /* and --after has processed it */
};
/* One backup, and what follows it. Returns the exit code. */
int backup_series_round(struct series *series, struct round_result *result);
/* Only removes old backups of the series' cluster. */
void backup_series_prune(struct series *series);
void backup_series_choose_node(struct series *series);

/* ---- retention.c: --keep and --retain ---- */

/* Removes old backups of the series' cluster, and their log. `fresh` is the backup that was just made, or NULL. Appends
 * paths to the two arrays, as backup_finish() takes them. With --keep or --retain, sets *oldest_ms_out to the time of
 * the backup from which on all stay. False: an error was printed. */
bool backup_remove_old(const struct series *series, const char *dir,
    const struct backup_name *fresh, json_t *removed, json_t *kept, int64_t *oldest_ms_out);

/* ---- continuous.c: runs until a signal comes, and returns the exit code ---- */

int backup_continuous(struct series *series, const char *place);

/* ---- backup_stop.c: SIGTERM, SIGINT and SIGHUP ---- */

/* From now on these signals clean up and end the process at once; with `is_normal` the exit code is 0. */
void backup_stop_catch(bool is_normal);
/* Blocks or unblocks the signals. Block them around a change and the call below that registers it. */
void backup_stop_hold(bool held);
/* Register what a signal must clean up: a file to remove, or NULL; a process group to end, or 0. */
void backup_stop_removes(const char *path);
void backup_stop_ends(pid_t group);

#endif
