#define _GNU_SOURCE
#include "cli/backup/deleted.h"

#include "base/text.h"

/* Retention leaves a deleted version of every file, so a bucket may have millions. All are listed only if the visible
 * files do not suffice. `backup` never sees them, and so does not remove a file twice. */

struct search {
    const char *place, *cluster; /* a NULL `cluster` stands for all */
    bool shows; /* the deleted files */
    /* These end the listing, with ERR_EXISTS: */
    bool ends_at_deleted, ends_at_visible_log;
    int64_t end_ms; /* 0: no time does */
    char visible[BACKUP_NAME_SIZE]; /* the last file that is not deleted */
    /* The result: */
    bool has_shown;
    bool has_deleted, is_last_deleted, has_visible_backup; /* markers do not count for these */
};

/* A file is written once, so a later version is somebody else's. Versions come newest first, and the last one stays
 * shown. A deleted `removing` or `reading` marker is not true any more. */
static enum err take_version(void *ctx, const struct s3_version *version)
{
    struct search *search = ctx;
    struct backup_name name;
    if (!backup_name_parse(version->name, &name) ||
        (search->cluster != NULL && !backup_name_is_of(&name, search->cluster)))
        return OK;
    if (search->end_ms != 0 && name.time_ms > search->end_ms) return ERR_EXISTS;
    if (version->is_latest) memcpy(search->visible, name.text, sizeof name.text);
    bool is_deleted = strcmp(search->visible, name.text) != 0;
    if (name.marker == MARKER_NONE) {
        search->is_last_deleted = is_deleted;
        search->has_deleted |= is_deleted;
        search->has_visible_backup |= !is_deleted && !name.is_piece;
        if (is_deleted ? search->ends_at_deleted : search->ends_at_visible_log && name.is_piece)
            return ERR_EXISTS;
    }
    if (!search->shows || !is_deleted || name.marker == MARKER_REMOVING ||
        name.marker == MARKER_READING)
        return OK;
    search->has_shown = true;
    return s3_show_version(search->place, version);
}

static bool is_wanted(const struct restore_input *input)
{
    return s3_is_url(input->file) && input->deleted != DELETED_NO;
}

/* A policy may forbid the listing of versions, and some services have none. */
static enum err judge_listing(struct restore_input *input, enum err err)
{
    if (err == OK || err == ERR_EXISTS) return OK;
    bool is_demanded = input->deleted == DELETED_YES;
    input->deleted = DELETED_NO;
    (void)err_explain(err, input->chain.detail, sizeof input->chain.detail,
        "the deleted files of %s cannot be listed: %s", input->file, s3_reason());
    if (is_demanded) return ERR_IO;
    bool is_empty = input->chain.place[0] != '\0' && input->chain.all.names.count == 0;
    if (err != ERR_IO || is_empty) fprintf(stderr, "note: %s\n", input->chain.detail);
    return OK;
}

/* Returns the newest visible full backup or log segment up to a time, of the chosen cluster or of any. NULL: there is
 * no such full backup. */
static const struct backup_name *find_latest(const struct restore_input *input, int64_t time_ms)
{
    const struct backup_folder *all = &input->chain.all;
    const struct backup_name *latest = NULL;
    for (size_t i = 0; i < all->names.count + (latest != NULL ? all->pieces.count : 0); i++) {
        const struct backup_name *name =
            i < all->names.count ? &all->names.at[i] : &all->pieces.at[i - all->names.count];
        if (name->time_ms <= time_ms &&
            (input->cluster == NULL || backup_name_is_of(name, input->cluster)) &&
            (latest == NULL || strcmp(name->text, latest->text) > 0))
            latest = name;
    }
    return latest;
}

static enum err reopen(struct restore_input *input)
{
    chain_close(&input->chain);
    return chain_open(&input->chain, input->file, input->key);
}

/* Makes the deleted files visible to the next chain_open(), and sets `shows_deleted` if there are some. Those of
 * another cluster would only make a restore ask for --cluster. */
static enum err show_all(struct restore_input *input)
{
    const struct backup_name *latest =
        input->deleted == DELETED_YES ? NULL : find_latest(input, INT64_MAX);
    struct search search = {.place = input->chain.place,
        .cluster = latest != NULL ? latest->cluster : input->cluster,
        .shows = true};
    enum err err = s3_list_versions(search.place, BACKUP_NAME_START, "", take_version, &search);
    input->shows_deleted = err == OK && search.has_shown;
    if (err != OK) s3_hide_versions();
    input->has_lost_latest = err == OK && search.has_deleted && input->deleted == DELETED_AUTO &&
        !search.has_visible_backup;
    if (input->shows_deleted) {
        fprintf(stderr,
            "note: %s has files behind delete markers, which are read too; `--deleted no` leaves "
            "them out\n",
            input->file);
    }
    return judge_listing(input, err);
}

enum err deleted_open_chain(struct restore_input *input, int64_t time_ms)
{
    TRY(chain_open(&input->chain, input->file, input->key));
    if (!is_wanted(input)) return OK;
    const struct backup_name *latest = find_latest(input, time_ms);
    bool shows = input->deleted == DELETED_YES || latest == NULL;
    if (!shows) {
        struct search search = {
            .place = input->chain.place, .cluster = latest->cluster, .end_ms = time_ms};
        TRY(judge_listing(input,
            s3_list_versions(
                search.place, BACKUP_NAME_START, latest->text, take_version, &search)));
        /* somebody may have deleted the latest backup so that the one before it is restored */
        shows = search.is_last_deleted && time_ms != INT64_MAX;
        if (search.is_last_deleted && !shows) {
            fprintf(stderr,
                "warning: the newest files of %s are behind delete markers; `--deleted yes` "
                "includes them\n",
                input->file);
        }
    }
    if (shows) TRY(show_all(input));
    return input->shows_deleted ? reopen(input) : OK;
}

/* A deleted file with the exact state is better than the visible one that --allow-older would accept. */
enum err deleted_choose(struct restore_input *input, int64_t time_ms)
{
    if (!is_wanted(input) || input->shows_deleted) return restore_choose(input, time_ms);
    char refusal[sizeof input->chain.detail];
    bool allows_older = input->allow_older;
    input->allow_older = false;
    enum err err = restore_choose(input, time_ms);
    input->allow_older = allows_older;
    if (err != ERR_INVALID && err != ERR_NOT_FOUND && err != ERR_GAP) return err;
    memcpy(refusal, input->chain.detail, sizeof refusal);
    TRY(show_all(input));
    memcpy(input->chain.detail, refusal, sizeof refusal);
    if (!input->shows_deleted && !allows_older) return err;
    TRY(reopen(input));
    return restore_choose(input, time_ms);
}

void deleted_mention(struct restore_input *input, bool looks_everywhere)
{
    struct search search = {.place = input->chain.place,
        .ends_at_deleted = true,
        .ends_at_visible_log = !looks_everywhere};
    if (!is_wanted(input) || input->shows_deleted) return;
    /* the result is printed, and does not depend on this */
    (void)!s3_list_versions(search.place, BACKUP_NAME_START, "", take_version, &search);
    if (!search.has_deleted) return;
    fprintf(stderr,
        "note: %s also has files behind delete markers; `--deleted yes` includes them\n",
        input->file);
}

struct file_search {
    char place[PATH_MAX];
    const char *name;
    bool has_found;
};

/* People may store several backups under one name of their own, and then mean the last. */
static enum err take_file(void *ctx, const struct s3_version *version)
{
    struct file_search *search = ctx;
    if (strcmp(version->name, search->name) != 0) return OK;
    if (version->is_latest) return ERR_EXISTS;
    search->has_found = true;
    TRY(s3_show_version(search->place, version));
    return backup_name_parse(version->name, &(struct backup_name){0}) ? OK : ERR_EXISTS;
}

enum err deleted_find_file(struct restore_input *input)
{
    struct file_search search = {.name = basename(input->file)};
    if (!is_wanted(input) || place_get(input->file, &(char){0}, 1, &(size_t){0}) != ERR_NOT_FOUND)
        return OK;
    text_copy(search.place, sizeof search.place,
        bytes_of(input->file, (size_t)(search.name - input->file - 1)));
    TRY(judge_listing(input, s3_list_versions(search.place, search.name, "", take_file, &search)));
    if (search.has_found)
        fprintf(stderr, "note: %s is read from behind a delete marker\n", input->file);
    return OK;
}
