#define _GNU_SOURCE
#include "cli/backup/backup_folder.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

#include "base/bytes.h"

#define STAMP "duramen-%Y%m%dT%H%M%S"

enum { MILLIS_AT = sizeof "duramen-20261226T104833." - 1, CLUSTER_AT = MILLIS_AT + 5, DIGITS = 8 };
enum { YEAR_MAX = 9000 }; /* so that there is always a next name of the same length */

static struct backup_name name_of(int64_t time_ms, const char *cluster_id)
{
    struct backup_name name = {.time_ms = time_ms};
    struct tm parts;
    time_t seconds = time_ms / 1000;
    size_t size = strftime(name.text, sizeof name.text, STAMP, gmtime_r(&seconds, &parts));
    snprintf(name.text + size, sizeof name.text - size, ".%03dZ-%.*s.backup", (int)(time_ms % 1000),
        DIGITS, cluster_id);
    return name;
}

/* A name is ours if we would have written it just so. */
static bool parse_name(const char *text, struct backup_name *name_out)
{
    struct tm parts = {0};
    uint64_t millis;
    if (strlen(text) != BACKUP_NAME_SIZE - 1 || strptime(text, STAMP, &parts) == NULL ||
        !bytes_decimal(bytes_of(text + MILLIS_AT, 3), 999, &millis) ||
        strspn(text + CLUSTER_AT, "0123456789abcdef") != DIGITS)
        return false;
    if (parts.tm_year + 1900 < 1970 || parts.tm_year + 1900 > YEAR_MAX) return false;
    *name_out = name_of(timegm(&parts) * 1000 + (int64_t)millis, text + CLUSTER_AT);
    return strcmp(name_out->text, text) == 0;
}

static int newest_first(const void *a, const void *b)
{
    return strcmp(((const struct backup_name *)b)->text, ((const struct backup_name *)a)->text);
}

static enum err list_names(DIR *listing, struct backup_folder *folder)
{
    for (;;) {
        struct backup_name name;
        struct stat status;
        errno = 0;
        const struct dirent *entry = readdir(listing);
        if (entry == NULL) return errno == 0 ? OK : err_from_errno(errno);
        if (!parse_name(entry->d_name, &name)) continue;
        if (fstatat(dirfd(listing), name.text, &status, AT_SYMLINK_NOFOLLOW) != 0) {
            if (errno != ENOENT) return err_from_errno(errno);
        } else if (S_ISREG(status.st_mode)) {
            if (!ARRAY_ROOM(&folder->names, 1)) return ERR_NOMEM;
            folder->names.at[folder->names.count++] = name;
        }
    }
}

enum err backup_folder_init(struct backup_folder *folder, const char *path)
{
    DIR *listing = opendir(path);
    if (listing == NULL) return err_from_errno(errno);
    enum err err = list_names(listing, folder);
    closedir(listing);
    if (err == OK && folder->names.count > 0)
        qsort(folder->names.at, folder->names.count, sizeof *folder->names.at, newest_first);
    return err;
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
