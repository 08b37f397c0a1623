#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include "base/file.h"
#include "base/io.h"
#include "cli/backup/backup.h"
#include "cli/backup/backup_folder.h"

/* Backups in a folder (docs/decisions/0076-backups-are-removed-only-on-proof.md). A round, with the folder locked:
 *
 *     fetch, sync, verify, rename, sync the folder; remove old ones; run --after; tell the cluster
 *
 * Nothing is remembered outside the folder, so a round may be cut off anywhere. If the folder refuses the new
 * backup, old ones are removed all the same, because they may be what fills it. */

#define PARTIAL_NAME "duramen-next.partial"
#define SCHEDULED_ATTRIBUTE "user.duramen.scheduled"

enum { LOCK_WAIT_S = 600, LOCK_STEP_MS = 50, RETRY_MS = 60000, STATUS_MS = 5000 };

struct round {
    struct series *series;
    struct backup_input *input;
    char *dir; /* absolute */
    int fd; /* of the folder; holds the lock */
    struct backup_folder older;
    struct backup_info info;
    char *path; /* of the new backup, once it has one */
    json_t *removed, *kept;
    struct backup_name name; /* of the new backup */
    enum fetched fetched;
};

/* NULL after complaining. */
static char *path_in(const char *dir, const char *name)
{
    char *path;
    if (asprintf(&path, "%s/%s", dir, name) >= 0) return path;
    cli_complain("%s", err_text(ERR_NOMEM));
    return NULL;
}

/* Folders above it are not made: one that is missing may be a disk that is not mounted. NULL after complaining. */
static char *make_folder(const char *dir)
{
    if (s3_is_url(dir)) return strndup(dir, (size_t)backup_folder_length(dir));
    bool made = mkdir(dir, 0700) == 0;
    char *real = made || errno == EEXIST ? realpath(dir, NULL) : NULL;
    char *inside = real != NULL ? path_in(real, ".") : NULL;
    bool usable = inside != NULL && access(inside, R_OK | W_OK | X_OK) == 0 &&
        (!made || file_sync_folder_of(real) == OK);
    if (!usable) {
        cli_complain(
            "%s cannot hold backups (%m); give --dir a directory that you may write to", dir);
        free(real);
    }
    free(inside);
    return usable ? real : NULL;
}

static bool lock_folder(struct round *round)
{
    double began_s = cli_now_s();
    bool said = false;
    if (s3_is_url(round->dir)) return true; /* the cluster makes one backup at a time */
    round->fd = file_open_folder(AT_FDCWD, round->dir);
    while (round->fd >= 0 && flock(round->fd, LOCK_EX | LOCK_NB) != 0) {
        /* where folders have no locks, that of the partial file keeps writers apart */
        if (errno != EWOULDBLOCK) break;
        double waited_s = cli_now_s() - began_s;
        if (waited_s > LOCK_WAIT_S) {
            cli_fail("busy",
                "another backup has been using %s for %d minutes; see whether it hangs", round->dir,
                LOCK_WAIT_S / 60);
            return false;
        }
        if (waited_s > 1 && !said) cli_complain("waiting for another backup into %s", round->dir);
        said = waited_s > 1;
        usleep(LOCK_STEP_MS * 1000);
    }
    if (round->fd < 0) cli_complain("%s cannot be opened: %m", round->dir);
    return round->fd >= 0;
}

/* ---- the new backup ---- */

static bool fill(struct round *round, struct partial *partial)
{
    enum { NODES_TRIED = 2 };
    struct operator_input *nodes = &round->input->operator;
    for (int tried = 1;; tried++) {
        round->fetched = partial_fill(partial, nodes, round->input->key, &round->info);
        if (round->fetched != FETCH_BROKE_OFF) return round->fetched == FETCHED;
        if (tried == NODES_TRIED || nodes->node_count == 1) return false;
        operator_next_node(nodes);
        cli_complain("the backup starts over through another node");
    }
}

static bool list_older(struct round *round)
{
    backup_folder_deinit(&round->older);
    round->older = (struct backup_folder){0};
    return backup_folder_init(&round->older, round->dir) == OK ||
        cli_complain("%s cannot be read: %s", round->dir, place_reason(round->dir));
}

/* A running --every has a read lock on its folder until it ends, since not every file system has extended
 * attributes. That is independent of the flock() of a round. */
static void show_schedule(const char *dir)
{
    int fd = s3_is_url(dir) ? -1 : file_open_folder(AT_FDCWD, dir);
    if (fd >= 0) (void)fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = F_RDLCK});
}

static bool is_scheduled(const struct backup_input *input)
{
    return input->every_ms > 0 || input->keep > 0 || input->retain_ms > 0;
}

/* A schedule labels its backups in their metadata. A marker would disturb scripts that count the files. */
static bool follows_scheduled(const struct round *round)
{
    struct backup_name last = backup_folder_planned(&round->older, round->info.cluster_id);
    if (last.time_ms == 0) return false;
    struct backup_path path = backup_path(round->dir, &last);
    return s3_is_url(path.text) ? s3_is_scheduled(path.text)
                                : getxattr(path.text, SCHEDULED_ATTRIBUTE, NULL, 0) >= 0;
}

/* Whether one of the names is of the round's cluster, and of this kind. */
static bool has_any(const struct round *round, const backup_names *names, enum marker kind)
{
    for (size_t i = 0; i < names->count; i++) {
        if (names->at[i].marker == kind && backup_name_is_of(&names->at[i], round->info.cluster_id))
            return true;
    }
    return false;
}

/* A single backup without retention, beside a schedule or the log of a continuous backup. */
static bool is_manual(const struct round *round)
{
    if (is_scheduled(round->input)) return false;
    struct flock lock = {.l_type = F_WRLCK};
    if (round->fd >= 0 && fcntl(round->fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK)
        return true;
    return has_any(round, &round->older.pieces, MARKER_NONE) || follows_scheduled(round);
}

static bool is_extra(const struct round *round, int64_t began_ms)
{
    enum { EARLY_MS = 1000 };
    int64_t age_ms =
        began_ms - backup_folder_planned(&round->older, round->info.cluster_id).time_ms;
    return round->series->is_extra || is_manual(round) ||
        (round->series->has_restarted && age_ms + EARLY_MS < (int64_t)round->input->every_ms);
}

static void mark_extra(const struct round *round)
{
    if (place_mark(round->dir, backup_marker(round->name, MARKER_EXTRA, 0), NULL) == OK) return;
    fprintf(stderr, "--keep will count %s, which cannot be marked as unscheduled: %s\n",
        round->name.text, place_reason(round->dir));
}

/* The marker lets `verify` notice the backup's loss, and the backup is as good without it. A directory that has no log
 * gets none, because scripts count its files. */
static void mark_made(const struct round *round)
{
    struct backup_name marker = backup_marker(round->name, MARKER_MADE, round->info.position);
    if (round->input->continuous || has_any(round, &round->older.pieces, MARKER_NONE) ||
        has_any(round, &round->older.markers, MARKER_MADE))
        (void)!place_mark(round->dir, marker, NULL);
}

static bool give_name(struct round *round, struct partial *partial, int64_t began_ms)
{
    enum { NOTED_MS = 1000 };
    struct backup_name name = backup_folder_next(&round->older, began_ms, round->info.cluster_id);
    char *path = path_in(round->dir, name.text);
    if (path == NULL || (partial->fd >= 0 && !partial_rename(partial, path))) {
        free(path);
        return false;
    }
    round->path = path;
    round->name = name;
    if (partial->fd >= 0 && is_scheduled(round->input))
        (void)fsetxattr(partial->fd, SCHEDULED_ATTRIBUTE, "yes", 3, 0);
    if (is_extra(round, began_ms)) mark_extra(round);
    mark_made(round);
    const struct backup_name *last = round->older.names.at;
    if (name.time_ms - began_ms > NOTED_MS) {
        cli_complain("the clock is behind the time in the name of %s, so the new backup is named "
                     "just after that; check the clock",
            last->text);
    }
    if (last != NULL && !backup_name_is_of(last, round->info.cluster_id)) {
        cli_complain("the backup before, %s, is of another cluster, whose backups all stay; if you "
                     "expected the same cluster, check whether it was wiped",
            last->text);
    }
    return true;
}

/* A command that was killed has left it, and its parts cost money. A piece may be uploaded right now. */
static bool is_stale_upload(void *ctx, const char *text)
{
    enum { PIECE_MS = 3600 * 1000 };
    const struct round *round = ctx;
    struct backup_name name;
    return backup_name_parse(text, &name) && backup_name_is_of(&name, round->info.cluster_id) &&
        (name.is_piece ? name.time_ms < cli_wall_ms() - PIECE_MS
                       : strcmp(text, basename(round->path)) < 0);
}

static bool upload_backup(struct round *round)
{
    static const char unknown[] = "00000000.backup";
    if (!list_older(round)) return false;
    int64_t began_ms = cli_wall_ms();
    char *path = path_in(round->dir, backup_folder_next(&round->older, began_ms, unknown).text);
    if (path == NULL) return false;
    struct partial object = {.path = path,
        .fd = -1,
        .cluster_at = path + strlen(path) - strlen(unknown),
        .is_scheduled = is_scheduled(round->input)};
    bool made = fill(round, &object) && give_name(round, &object, began_ms);
    if (round->fetched == FETCH_UNVERIFIED && backup_name_parse(basename(path), &round->name))
        mark_extra(round);
    if (made && s3_abort_uploads(round->dir, BACKUP_NAME_START, is_stale_upload, round) != OK)
        fprintf(stderr, "unfinished uploads of earlier backups may be left: %s\n", s3_reason());
    free(path);
    return made;
}

static bool make_backup(struct round *round)
{
    if (s3_is_url(round->dir)) return upload_backup(round);
    struct partial partial;
    int64_t began_ms = cli_wall_ms();
    char *path = path_in(round->dir, PARTIAL_NAME);
    bool made = path != NULL && partial_open(&partial, path);
    if (!made) round->fetched = FETCH_UNWRITABLE;
    if (made) {
        made = fill(round, &partial) && list_older(round) && give_name(round, &partial, began_ms);
        partial_close(&partial);
    }
    free(path);
    return made;
}

/* ---- rounds ---- */

static bool round_begin(struct round *round, struct series *series)
{
    *round = (struct round){.series = series,
        .input = series->input,
        .dir = make_folder(series->input->dir),
        .fd = -1,
        .removed = json_array(),
        .kept = json_array()};
    return round->dir != NULL && lock_folder(round);
}

static void round_end(struct round *round)
{
    if (round->fd >= 0) close(round->fd);
    backup_folder_deinit(&round->older);
    json_decref(round->removed);
    json_decref(round->kept);
    free(round->path);
    free(round->dir);
}

/* The status that this one node gives, or NULL. */
static json_t *ask_status(struct series *series, const char *node)
{
    struct operator_input alone = series->named;
    struct client_request request = {.path = "/status", .within_ms = STATUS_MS};
    alone.node_count = 0;
    (void)operator_add_node(&alone, bytes_of_text(node));
    bool answered = operator_try(&alone, &request) == OK;
    if (request.status == 403) series->denied_status = true;
    if (answered) return operator_json(&request);
    buffer_deinit(&request.answer);
    return NULL;
}

/* Without a new backup. Returns whether an old one was removed. */
static bool make_room(struct round *round)
{
    struct series *series = round->series;
    if (series->cluster_id[0] == '\0') { /* a full disk may refuse even an empty file */
        backup_series_choose_node(series);
        json_t *status = ask_status(series, operator_node(&round->input->operator));
        if (status != NULL) {
            snprintf(
                series->cluster_id, sizeof series->cluster_id, "%s", text_of(status, "cluster_id"));
        }
        json_decref(status);
    }
    (void)backup_remove_old(series, round->dir, NULL, round->removed, round->kept, &(int64_t){0});
    JSON_EACH (round->removed, path) {
        fprintf(stderr, "%s was removed to free space\n", json_string_value(path));
    }
    json_array_clear(round->kept);
    return json_array_size(round->removed) > 0;
}

void backup_series_prune(struct series *series)
{
    struct round round;
    if (round_begin(&round, series)) (void)make_room(&round);
    round_end(&round);
}

static bool try_backup(struct round *round)
{
    bool made = make_backup(round);
    if (round->info.cluster_id[0] != '\0')
        memcpy(round->series->cluster_id, round->info.cluster_id, sizeof round->info.cluster_id);
    return made;
}

static int64_t oldest_listed_ms(const struct round *round)
{
    for (size_t i = round->older.names.count; i-- > 0;) {
        const struct backup_name *name = &round->older.names.at[i];
        if (backup_name_is_of(name, round->info.cluster_id)) return name->time_ms;
    }
    return round->name.time_ms;
}

int backup_series_round(struct series *series, struct round_result *result)
{
    struct round round;
    int code = CLI_FAILED;
    bool made = round_begin(&round, series) && try_backup(&round);
    if (round.fetched == FETCH_UNWRITABLE && make_room(&round)) made = try_backup(&round);
    if (made) {
        result->name = round.name;
        result->is_made = true;
        series->has_restarted = false;
        int64_t oldest_ms = oldest_listed_ms(&round);
        bool removed = backup_remove_old(
            series, round.dir, &round.name, round.removed, round.kept, &oldest_ms);
        code = backup_finish(
            round.input, round.path, round.path, &round.info, round.removed, round.kept, oldest_ms);
        result->is_finished = code == CLI_DONE;
        if (!removed) code = CLI_FAILED;
    }
    round_end(&round);
    return code;
}

/* Begins the round at a node of the cluster that was backed up so far, if one answers: a member that was wiped and
 * started by itself is another cluster. Its fellow members are remembered, for the day when it is gone. */
void backup_series_choose_node(struct series *series)
{
    struct operator_input *nodes = &series->input->operator;
    for (size_t i = 0; i < nodes->node_count && !series->denied_status; i++) {
        char node[OPTION_ADDRESS_SIZE];
        memcpy(node, nodes->nodes[(nodes->current + i) % nodes->node_count], sizeof node);
        json_t *status = ask_status(series, node);
        bool same =
            series->cluster_id[0] == '\0' || text_is(status, "cluster_id", series->cluster_id);
        bool suits = status != NULL && same;
        if (suits) {
            nodes->node_count = nodes->current = 0;
            (void)operator_add_node(nodes, bytes_of_text(node));
            operator_add_members(nodes, status);
            for (size_t index = 0; index < series->named.node_count; index++)
                (void)operator_add_node(nodes, bytes_of_text(series->named.nodes[index]));
        }
        json_decref(status);
        if (suits) return;
    }
}

/* By the clock that neither jumps nor stops while the machine sleeps. */
static uint64_t uptime_ms(void)
{
    return clock_now_ns() / 1000000;
}

static void sleep_until(uint64_t due_ms)
{
    struct timespec due = {
        .tv_sec = (time_t)(due_ms / 1000), .tv_nsec = (long)(due_ms % 1000) * 1000000};
    while (clock_nanosleep(CLOCK_BOOTTIME, TIMER_ABSTIME, &due, NULL) == EINTR)
        continue;
}

/* Rounds begin at multiples of --every from the first; one that is missed is not made up for. After a round without a
 * file the next comes sooner. */
[[noreturn]] static void run_rounds(struct series *series)
{
    uint64_t first_ms = uptime_ms(), every_ms = series->input->every_ms, retry_ms = RETRY_MS;
    output_begin_stream();
    series->has_restarted = true;
    for (;;) {
        struct round_result result = {0};
        backup_series_choose_node(series);
        if (backup_series_round(series, &result) != CLI_DONE) output_error_line();
        bool made = result.is_made;
        uint64_t now_ms = uptime_ms(), wait_ms = every_ms - (now_ms - first_ms) % every_ms;
        if (made) {
            retry_ms = RETRY_MS;
        } else if (retry_ms < wait_ms) {
            wait_ms = retry_ms;
            retry_ms *= 2;
        }
        if (!made) {
            fprintf(stderr, "no backup was made; trying again in %llu s\n",
                (unsigned long long)(wait_ms + 999) / 1000);
        }
        sleep_until(now_ms + wait_ms);
    }
}

int backup_series(struct backup_input *input)
{
    struct series series = {.input = input, .named = input->operator};
    if (input->every_ms == 0) return backup_series_round(&series, &(struct round_result){0});
    /* a mistake in the command is not to be repeated for ever */
    char *dir = make_folder(input->dir);
    bool is_usable = dir != NULL &&
        (!s3_is_url(dir) || s3_check(dir) == OK ||
            cli_complain("%s cannot hold backups: %s", dir, s3_reason()));
    if (is_usable) show_schedule(dir);
    int code = is_usable && input->continuous ? backup_continuous(&series, dir) : CLI_FAILED;
    free(dir);
    if (!is_usable || input->continuous) return code;
    run_rounds(&series);
}
