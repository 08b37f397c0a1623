#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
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
 * Nothing is remembered outside the folder, so a round may be cut off anywhere. A file is removed only if it, and
 * --keep newer ones, were read whole in this very round and are of the cluster that has just been backed up, and if it
 * is not the last one from before a sharp drop in size (backup_drop.h). */

#define PARTIAL_NAME "duramen-next.partial"

enum { LOCK_WAIT_S = 600, LOCK_STEP_MS = 50, RETRY_MS = 60000, STATUS_MS = 5000 };

/* What has become of an older backup in this round. */
struct fate {
    uint64_t position; /* 0: it could not be read */
    bool is_removed;
};

struct round {
    struct backup_input *input;
    const char *dir; /* absolute */
    int fd; /* of the folder; holds the lock */
    struct backup_folder older;
    struct backup_info info;
    char *path; /* of the new backup, once it has one */
    json_t *removed, *kept;
    struct backup_drops *drops;
    struct fate *fates; /* for each of older.names */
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
        cli_complain("%s cannot hold backups (%m); give --dir a folder that you may write to", dir);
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
        enum fetched fetched = partial_fill(partial, nodes, round->input->key, &round->info);
        if (fetched != FETCH_BROKE_OFF) return fetched == FETCHED;
        if (tried == NODES_TRIED || nodes->node_count == 1) return false;
        operator_next_node(nodes);
        cli_complain("the backup starts over through another node");
    }
}

static bool list_older(struct round *round)
{
    return backup_folder_init(&round->older, round->dir) == OK ||
        cli_complain("%s cannot be read: %s", round->dir, place_reason(round->dir));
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
    struct partial object = {
        .path = path, .fd = -1, .cluster_at = path + strlen(path) - strlen(unknown)};
    bool made = fill(round, &object) && give_name(round, &object, began_ms);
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
    if (made) {
        made = fill(round, &partial) && list_older(round) && give_name(round, &partial, began_ms);
        partial_close(&partial);
    }
    free(path);
    return made;
}

/* ---- old backups ---- */

static bool is_good(const struct round *round, const char *path, struct fate *fate)
{
    struct backup_info info;
    char detail[512] = "";
    enum err err =
        backup_read_back(path, round->input->key, round->drops, &info, detail, sizeof detail);
    if (err != OK && err != ERR_NOT_FOUND) {
        cli_complain("an older file does not count as a backup, and stays until you remove it: %s",
            detail[0] != '\0' ? detail : err_text(err));
    }
    if (err == OK) fate->position = info.position;
    return err == OK && strcmp(info.cluster_id, round->info.cluster_id) == 0;
}

static bool remove_if_due(struct round *round, const char *path, bool due, struct fate *fate)
{
    if (backup_drops_judge(round->drops, path, due)) {
        json_array_append_new(round->kept, result_text(path));
    } else if (due) {
        if (place_remove(path) != OK) {
            return cli_complain(
                "the old backup %s cannot be removed: %s", path, place_reason(path));
        }
        fate->is_removed = true;
        backup_drops_forget(path);
        json_array_append_new(round->removed, result_text(path));
    }
    return true;
}

/* Whether the piece has the moment of an older backup that is removed, or of one that stays. */
static bool has_moment(
    const struct round *round, const struct backup_name *piece, int64_t after_ms, bool of_removed)
{
    for (size_t i = 0; i < round->older.names.count; i++) {
        const struct backup_name *name = &round->older.names.at[i];
        const struct fate *fate = &round->fates[i];
        if (!backup_name_is_of(name, piece->cluster) || fate->is_removed != of_removed) continue;
        if (fate->position != 0 ? piece->from <= fate->position && fate->position <= piece->to
                                : after_ms < name->time_ms && name->time_ms <= piece->time_ms)
            return true;
    }
    return false;
}

/* All of the log stays from the oldest of the --keep backups on, which has this time and position. A backup that stays
 * for another reason keeps its log up to the next one. */
static bool remove_old_pieces(struct round *round, int64_t time_ms, uint64_t position)
{
    struct backup_name before = {0};
    bool is_needed = false, done = true;
    backup_names *pieces = &round->older.pieces;
    size_t due = 0; /* they are moved to the front */
    for (size_t i = 0; i < pieces->count; i++) {
        const struct backup_name *piece = &pieces->at[i];
        if (!backup_name_is_of(piece, round->info.cluster_id)) continue;
        if (piece->time_ms >= time_ms || piece->to >= position) break;
        bool begins = has_moment(round, piece, before.time_ms, false);
        bool stays = begins || (is_needed && piece->from <= before.to);
        is_needed = begins || (stays && !has_moment(round, piece, before.time_ms, true));
        before = *piece;
        if (!stays) pieces->at[due++] = before;
    }
    /* the newest first: a gap that does not end at a full backup would count as damage */
    while (due-- > 0 && done) {
        char *path = path_in(round->dir, pieces->at[due].text);
        done = path != NULL &&
            (place_remove(path) == OK ||
                cli_complain("%s cannot be removed: %s", path, place_reason(path)));
        free(path);
    }
    return done;
}

static bool remove_old(struct round *round)
{
    const char *cluster_id = round->info.cluster_id;
    size_t keep = round->input->keep, good = 1; /* the new one */
    if (keep == 0 || round->older.names.count == 0) return true;
    round->drops = backup_drops_new(round->info.time_ms);
    round->fates = calloc(round->older.names.count, sizeof *round->fates);
    if (round->drops == NULL || round->fates == NULL)
        return cli_complain("%s", err_text(ERR_NOMEM));
    struct fate oldest = {0}; /* of the --keep backups */
    int64_t oldest_ms = round->info.wall_ms;
    bool done =
        is_good(round, round->path, &oldest) && remove_if_due(round, round->path, false, &oldest);
    for (size_t i = 0; i < round->older.names.count && done; i++) {
        if (!backup_name_is_of(&round->older.names.at[i], cluster_id)) continue;
        char *path = path_in(round->dir, round->older.names.at[i].text);
        done = path != NULL;
        if (done && is_good(round, path, &round->fates[i])) {
            done = remove_if_due(round, path, ++good > keep, &round->fates[i]);
            if (good <= keep) oldest = round->fates[i];
            if (good <= keep) oldest_ms = round->older.names.at[i].time_ms;
        }
        free(path);
    }
    return done && (good < keep || remove_old_pieces(round, oldest_ms, oldest.position));
}

/* ---- rounds ---- */

int backup_series_round(struct series *series, bool *made_out)
{
    struct round round = {
        .input = series->input, .fd = -1, .removed = json_array(), .kept = json_array()};
    int code = CLI_FAILED;
    char *dir = make_folder(round.input->dir);
    round.dir = dir;
    *made_out = round.dir != NULL && lock_folder(&round) && make_backup(&round);
    if (*made_out) {
        memcpy(series->cluster_id, round.info.cluster_id, sizeof series->cluster_id);
        bool removed = remove_old(&round);
        code = backup_finish(
            round.input, round.path, round.path, &round.info, round.removed, round.kept);
        if (!removed) code = CLI_FAILED;
    }
    if (round.fd >= 0) close(round.fd);
    backup_folder_deinit(&round.older);
    free(round.fates);
    json_decref(round.removed);
    json_decref(round.kept);
    free(round.drops);
    free(round.path);
    free(dir);
    return code;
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
static _Noreturn void run_rounds(struct series *series)
{
    uint64_t first_ms = uptime_ms(), every_ms = series->input->every_ms, retry_ms = RETRY_MS;
    output_begin_stream();
    for (;;) {
        bool made;
        backup_series_choose_node(series);
        if (backup_series_round(series, &made) != CLI_DONE) output_error_line();
        uint64_t now_ms = uptime_ms(), wait_ms = every_ms - (now_ms - first_ms) % every_ms;
        if (made) {
            retry_ms = RETRY_MS;
        } else if (retry_ms < wait_ms) {
            wait_ms = retry_ms;
            retry_ms *= 2;
        }
        if (!made) {
            fprintf(stderr, "no backup was made and none removed; trying again in %llu s\n",
                (unsigned long long)(wait_ms + 999) / 1000);
        }
        sleep_until(now_ms + wait_ms);
    }
}

int backup_series(struct backup_input *input)
{
    struct series series = {.input = input, .named = input->operator};
    bool made;
    if (input->every_ms == 0) return backup_series_round(&series, &made);
    /* a mistake in the command is not to be repeated for ever */
    char *dir = make_folder(input->dir);
    bool is_usable = dir != NULL &&
        (!s3_is_url(dir) || s3_check(dir) == OK ||
            cli_complain("%s cannot hold backups: %s", dir, s3_reason()));
    int code = is_usable && input->continuous ? backup_continuous(&series, dir) : CLI_FAILED;
    free(dir);
    if (!is_usable || input->continuous) return code;
    run_rounds(&series);
}
