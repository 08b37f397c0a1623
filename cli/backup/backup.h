#ifndef CLI_BACKUP_BACKUP_H
#define CLI_BACKUP_BACKUP_H

#include "cli/backup/backup_drop.h"
#include "cli/backup/backup_folder.h"
#include "cli/backup/backup_key.h"
#include "cli/backup/place.h"
#include "cli/common/operator.h"
#include "cli/common/result.h"

/* The parts of `duramen backup`. Whatever fails here has complained. */

struct backup_input {
    struct operator_input operator; /* with --out, --key-file and --local */
    const char *dir, *after, *make_key;
    uint64_t every_ms, after_ms;
    uint32_t keep; /* 0: all */
    bool continuous;
    const struct encryption_key *key; /* NULL: no encryption */
};

/* ---- backup.c: what --out names ---- */

/* Where a backup goes. */
enum backup_place {
    PLACE_NONE, /* nowhere: the complaint is made */
    PLACE_FILE, /* a new file, or one that is replaced when the new one is whole */
    PLACE_STREAM, /* a device, a pipe: it takes the bytes as they come, and stays what it is */
};

/* Looks at what stands there before anything is copied. *path_out: free() it; behind a link the file itself. */
enum backup_place backup_judge_place(const char *out, char **path_out);
/* -1 after complaining. A pipe may get its reader a little later. */
int backup_open_stream(const char *out);

/* ---- backup_fetch.c: from a node into a stream or a file ---- */

enum fetched {
    FETCHED,
    FETCH_BROKE_OFF, /* after a node had begun to send: another one may do better */
    FETCH_FAILED,
};

/* The checksums are compared as the bytes pass. `name`: of the stream, for complaints. */
enum fetched backup_fetch_stream(struct operator_input *input, const struct encryption_key *key,
    int fd, const char *name, struct backup_losses *losses_out);

/* A file under its temporary name, locked against other backups. It is removed unless it gets its real name, also if
 * SIGTERM ends the process. */
struct partial {
    const char *path; /* borrowed */
    int fd;
    bool named;
    /* An object in S3 appears whole under its real name. So it needs only partial_fill(), with `fd` -1. That writes
     * the digits of the cluster's id to this place in `path`. */
    char *cluster_at;
};
/* Takes over what a killed process has left under that name. */
bool partial_open(struct partial *partial, const char *path);
/* Fills the file from its start, syncs it, reads it back from the disk and verifies it. */
enum fetched partial_fill(struct partial *partial, struct operator_input *input,
    const struct encryption_key *key, struct backup_info *info_out);
/* Gives it its real name, durably. */
bool partial_rename(struct partial *partial, const char *path);
void partial_close(struct partial *partial);

/* As backup_read(), but from the disk, and without leaving the file in the system's memory. `drops` (may be
 * NULL) gets the sizes of its buckets. */
enum err backup_read_back(const char *path, const struct encryption_key *key,
    struct backup_drops *drops, struct backup_info *info_out, char *detail,
    size_t detail_size) MUST_CHECK;

/* ---- backup_finish.c: what follows a verified file ---- */

/* Runs --after; if that succeeds, tells the cluster of the success. Prints the result, which calls the file `name`.
 * `removed`: the paths of old backups that went; `kept`: of those that stay because of a drop in size; both may be
 * NULL. Returns the exit code. */
int backup_finish(struct backup_input *input, const char *path, const char *name,
    const struct backup_info *info, json_t *removed, json_t *kept);

/* ---- backup_series.c: --dir ---- */

/* One backup, or with --every one after the other until a signal ends the process. Returns the exit code. */
int backup_series(struct backup_input *input);

struct series {
    struct backup_input *input;
    struct operator_input named; /* as on the command line */
    char cluster_id[33]; /* of the last backup; "": there was none */
    bool denied_status; /* the user lacks the right to it */
};
/* One backup, and what follows it. Returns the exit code. *made_out is set as soon as there is a new file. */
int backup_series_round(struct series *series, bool *made_out);
void backup_series_choose_node(struct series *series);

/* ---- continuous.c: runs until a signal comes, and returns the exit code ---- */

int backup_continuous(struct series *series, const char *place);

/* ---- backup_stop.c: SIGTERM, SIGINT and SIGHUP ---- */

/* From now on they end the process at once, after clearing up; `is_normal`: with exit code 0. */
void backup_stop_catch(bool is_normal);
/* While they are held, they wait: around a change and the call below that tells of it. */
void backup_stop_hold(bool held);
/* What is to be cleared up: a file to remove, or NULL; a process group to end, or 0. */
void backup_stop_removes(const char *path);
void backup_stop_ends(pid_t group);

#endif
