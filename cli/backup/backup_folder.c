#define _GNU_SOURCE
#include "cli/backup/backup_folder.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

#include "base/file.h"
#include "base/text.h"
#include "cli/backup/s3.h"

#define STAMP BACKUP_NAME_START "%Y%m%dT%H%M%S"

enum { MILLIS_AT = sizeof "duramen-20261226T104833." - 1, CLUSTER_AT = MILLIS_AT + 5, DIGITS = 8 };
enum { YEAR_MAX = 9000 }; /* so that there is always a next name of the same length */

static const char *const marker_names[MARKERS] = {
    "", "idle", "extra", "reading", "sent", "removing", "made", "end", "unkept", "backup.keep"};

void backup_name_print(struct backup_name *name)
{
    struct tm parts;
    time_t seconds = name->time_ms / 1000;
    strftime(name->text, sizeof name->text, STAMP, gmtime_r(&seconds, &parts));
    text_append(name->text, sizeof name->text, ".%03dZ-%s.%s", (int)(name->time_ms % 1000),
        name->cluster, name->is_piece || name->marker != MARKER_NONE ? "" : "backup");
    if (name->marker != MARKER_NONE && name->marker != MARKER_KEEP)
        text_append(name->text, sizeof name->text, "%llu.", (unsigned long long)name->to);
    text_append(name->text, sizeof name->text, "%s", marker_names[name->marker]);
    if (!name->is_piece) return;
    text_append(name->text, sizeof name->text, "%llu-%llu%s.log", (unsigned long long)name->from,
        (unsigned long long)name->to, name->has_events ? ".flush" : "");
}

struct backup_name backup_marker(struct backup_name name, enum marker marker, uint64_t number)
{
    name.is_piece = false;
    name.marker = marker;
    name.to = number;
    backup_name_print(&name);
    return name;
}

struct backup_path backup_path(const char *place, const struct backup_name *name)
{
    struct backup_path path;
    snprintf(path.text, sizeof path.text, "%s/%s", place, name->text);
    return path;
}

static struct backup_name name_of(int64_t time_ms, const char *cluster_id)
{
    struct backup_name name = {.time_ms = time_ms};
    memcpy(name.cluster, cluster_id, DIGITS);
    backup_name_print(&name);
    return name;
}

/* A name is ours if we would have written it just so. */
bool backup_name_parse(const char *text, struct backup_name *name_out)
{
    struct tm parts = {0};
    uint64_t millis;
    if (strlen(text) <= CLUSTER_AT + DIGITS || strptime(text, STAMP, &parts) == NULL ||
        !bytes_decimal(bytes_of(text + MILLIS_AT, 3), 999, &millis) ||
        strspn(text + CLUSTER_AT, "0123456789abcdef") != DIGITS)
        return false;
    if (parts.tm_year + 1900 < 1970 || parts.tm_year + 1900 > YEAR_MAX) return false;
    *name_out = name_of(timegm(&parts) * 1000 + (int64_t)millis, text + CLUSTER_AT);
    struct bytes rest = bytes_of_text(text + CLUSTER_AT + DIGITS + 1), from, to;
    name_out->is_piece = text_cut(&rest, '-', &from) && text_cut(&rest, '.', &to) &&
        bytes_decimal(from, UINT64_MAX, &name_out->from) &&
        bytes_decimal(to, UINT64_MAX, &name_out->to);
    name_out->has_events = text_take_prefix(&rest, "flush");
    if (bytes_is_word(from, marker_names[MARKER_KEEP])) name_out->marker = MARKER_KEEP;
    if (text_cut(&from, '.', &to) && bytes_decimal(to, INT64_MAX, &name_out->to)) {
        for (enum marker each = MARKER_IDLE; each < MARKERS; each++) {
            if (bytes_is_word(from, marker_names[each])) name_out->marker = each;
        }
    }
    backup_name_print(name_out);
    return strcmp(name_out->text, text) == 0;
}

static int newest_first(const void *a, const void *b)
{
    return strcmp(((const struct backup_name *)b)->text, ((const struct backup_name *)a)->text);
}

static int oldest_first(const void *one, const void *other)
{
    return newest_first(other, one);
}

static enum err add_name(void *ctx, const char *text, uint64_t size)
{
    struct backup_folder *folder = ctx;
    struct backup_name name;
    if (!backup_name_parse(text, &name)) return OK;
    name.size = size;
    backup_names *names = name.is_piece  ? &folder->pieces
        : name.marker == MARKER_REMOVING ? &folder->removals
        : name.marker != MARKER_NONE     ? &folder->markers
                                         : &folder->names;
    if (!ARRAY_ROOM(names, 1)) return ERR_NOMEM;
    names->at[names->count++] = name;
    return OK;
}

static enum err list_names(DIR *listing, struct backup_folder *folder)
{
    for (;;) {
        struct stat status = {.st_mode = S_IFREG};
        errno = 0;
        const struct dirent *entry = readdir(listing);
        if (entry == NULL) return errno == 0 ? OK : err_from_errno(errno);
        if (strncmp(entry->d_name, BACKUP_NAME_START, strlen(BACKUP_NAME_START)) != 0) continue;
        if (entry->d_type != DT_REG &&
            fstatat(file_listing_fd(listing), entry->d_name, &status, AT_SYMLINK_NOFOLLOW) != 0) {
            if (errno != ENOENT) return err_from_errno(errno);
        } else if (S_ISREG(status.st_mode)) {
            TRY(add_name(folder, entry->d_name, 0));
        }
    }
}

int backup_folder_length(const char *path)
{
    size_t length = strlen(path), least = s3_is_url(path) ? strlen("s3://") : 1;
    while (length > least && path[length - 1] == '/')
        length--;
    return (int)length;
}

enum err backup_folder_init(struct backup_folder *folder, const char *path)
{
    if (s3_is_url(path)) {
        TRY(s3_list(path, BACKUP_NAME_START, add_name, folder));
    } else {
        DIR *listing = opendir(path);
        if (listing == NULL) return err_from_errno(errno);
        enum err err = list_names(listing, folder);
        closedir(listing);
        TRY(err);
    }
    if (folder->names.count > 0)
        qsort(folder->names.at, folder->names.count, sizeof *folder->names.at, newest_first);
    if (folder->pieces.count > 0)
        qsort(folder->pieces.at, folder->pieces.count, sizeof *folder->pieces.at, oldest_first);
    if (folder->markers.count > 0)
        qsort(folder->markers.at, folder->markers.count, sizeof *folder->markers.at, oldest_first);
    return OK;
}

void backup_folder_deinit(struct backup_folder *folder)
{
    free(folder->names.at);
    free(folder->pieces.at);
    free(folder->markers.at);
    free(folder->removals.at);
}

struct backup_name backup_folder_next(
    const struct backup_folder *folder, int64_t now_ms, const char *cluster_id)
{
    bool behind = folder->names.count > 0 && now_ms <= folder->names.at[0].time_ms;
    return name_of(behind ? folder->names.at[0].time_ms + 1 : now_ms, cluster_id);
}

bool backup_name_is_of(const struct backup_name *name, const char *cluster_id)
{
    return strncmp(name->text + CLUSTER_AT, cluster_id, DIGITS) == 0;
}

bool backup_piece_has(const struct backup_name *piece, struct backup_moment moment)
{
    return piece->from <= moment.position && moment.position <= piece->to &&
        (piece->time_ms >= moment.time_ms || piece->to > moment.position);
}

bool backup_names_have_time(const backup_names *names, int64_t from_ms, int64_t to_ms)
{
    for (size_t i = 0; i < names->count; i++) {
        if (from_ms <= names->at[i].time_ms && names->at[i].time_ms <= to_ms) return true;
    }
    return false;
}

bool backup_folder_is_removing(const struct backup_folder *folder, const struct backup_name *name)
{
    for (size_t i = 0; i < folder->removals.count; i++) {
        const struct backup_name *marker = &folder->removals.at[i];
        if (marker->time_ms <= name->time_ms && name->time_ms < (int64_t)marker->to) return true;
    }
    return false;
}

bool backup_folder_has_marker(const struct backup_folder *folder, const struct backup_name *name,
    enum marker kind, uint64_t number)
{
    struct backup_name marker = backup_marker(*name, kind, number);
    return folder->markers.count > 0 &&
        bsearch(&marker, folder->markers.at, folder->markers.count, sizeof marker, oldest_first) !=
        NULL;
}

struct backup_name backup_folder_planned(const struct backup_folder *folder, const char *cluster_id)
{
    for (size_t i = 0; i < folder->names.count; i++) {
        const struct backup_name *name = &folder->names.at[i];
        if (backup_name_is_of(name, cluster_id) &&
            !backup_folder_has_marker(folder, name, MARKER_EXTRA, 0))
            return *name;
    }
    return (struct backup_name){0};
}
