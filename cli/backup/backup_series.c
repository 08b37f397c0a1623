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

struct series {
    struct backup_input *input;
    struct operator_input named; /* as on the command line */
    char cluster_id[33]; /* of the last backup; "": there was none */
    bool denied_status; /* the user lacks the right to it */
};

struct round {
    struct backup_input *input;
    char *dir; /* absolute */
    int fd; /* of the folder; holds the lock */
    struct backup_folder older;
    struct backup_info info;
    char *path; /* of the new backup, once it has one */
    json_t *removed, *kept;
    struct backup_drops *drops;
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
        nodes->current = (nodes->current + 1) % nodes->node_count;
        cli_complain("the backup starts over through another node");
    }
}

static bool give_name(struct round *round, struct partial *partial, int64_t began_ms)
{
    enum { NOTED_MS = 1000 };
    if (backup_folder_init(&round->older, round->dir) != OK)
        return cli_complain("%s cannot be read: %m", round->dir);
    struct backup_name name = backup_folder_next(&round->older, began_ms, round->info.cluster_id);
    char *path = path_in(round->dir, name.text);
    if (path == NULL || !partial_rename(partial, path)) {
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

static bool make_backup(struct round *round)
{
    struct partial partial;
    int64_t began_ms = cli_wall_ms();
    char *path = path_in(round->dir, PARTIAL_NAME);
    bool made = path != NULL && partial_open(&partial, path);
    if (made) {
        made = fill(round, &partial) && give_name(round, &partial, began_ms);
        partial_close(&partial);
    }
    free(path);
    return made;
}

/* ---- old backups ---- */

static bool is_good(const struct round *round, const char *path)
{
    struct backup_info info;
    char detail[512] = "";
    enum err err =
        backup_read_back(path, round->input->key, round->drops, &info, detail, sizeof detail);
    if (err != OK && err != ERR_NOT_FOUND) {
        cli_complain("an older file does not count as a backup, and stays until you remove it: %s",
            detail[0] != '\0' ? detail : err_text(err));
    }
    return err == OK && strcmp(info.cluster_id, round->info.cluster_id) == 0;
}

static bool remove_if_due(struct round *round, const char *path, bool due)
{
    if (backup_drops_judge(round->drops, path, due)) {
        json_array_append_new(round->kept, result_text(path));
    } else if (due) {
        if (unlink(path) != 0 && errno != ENOENT)
            return cli_complain("the old backup %s cannot be removed: %m", path);
        backup_drops_forget(path);
        json_array_append_new(round->removed, result_text(path));
    }
    return true;
}

static bool remove_old(struct round *round)
{
    const char *cluster_id = round->info.cluster_id;
    size_t keep = round->input->keep, good = 1; /* the new one */
    if (keep == 0 || round->older.names.count == 0) return true;
    round->drops = backup_drops_new(round->info.time_ms);
    if (round->drops == NULL) cli_complain("%s", err_text(ERR_NOMEM));
    bool done = round->drops != NULL && is_good(round, round->path) &&
        remove_if_due(round, round->path, false);
    for (size_t i = 0; i < round->older.names.count && done; i++) {
        if (!backup_name_is_of(&round->older.names.at[i], cluster_id)) continue;
        char *path = path_in(round->dir, round->older.names.at[i].text);
        done = path != NULL;
        if (done && is_good(round, path)) done = remove_if_due(round, path, ++good > keep);
        free(path);
    }
    return done;
}

/* ---- rounds ---- */

/* *made_out: there is a new file, whatever came after it. */
static int run_round(struct series *series, bool *made_out)
{
    struct round round = {
        .input = series->input, .fd = -1, .removed = json_array(), .kept = json_array()};
    int code = CLI_FAILED;
    round.dir = make_folder(round.input->dir);
    *made_out = round.dir != NULL && lock_folder(&round) && make_backup(&round);
    if (*made_out) {
        memcpy(series->cluster_id, round.info.cluster_id, sizeof series->cluster_id);
        bool removed = remove_old(&round);
        code = backup_finish(
            round.input, round.path, round.path, &round.info, round.removed, round.kept);
        if (!removed) code = CLI_FAILED;
    }
    if (round.fd >= 0) close(round.fd);
    free(round.older.names.at);
    json_decref(round.removed);
    json_decref(round.kept);
    free(round.drops);
    free(round.path);
    free(round.dir);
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
static void choose_node(struct series *series)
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
        choose_node(series);
        if (run_round(series, &made) != CLI_DONE) output_error_line();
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
    if (input->every_ms == 0) return run_round(&series, &made);
    /* a mistake in the command is not to be repeated for ever */
    char *dir = make_folder(input->dir);
    if (dir == NULL) return CLI_FAILED;
    free(dir);
    run_rounds(&series);
}
