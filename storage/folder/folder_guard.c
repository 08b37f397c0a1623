/* Files are opened with O_NOFOLLOW wherever we open them ourselves. This look at the start adds a sentence for the
 * operator in the place of a failure somewhere later, and covers what LMDB opens by name. */

#define _GNU_SOURCE
#include "storage/folder/folder_guard.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "base/logger.h"
#include "storage/folder/in_place.h"

enum { PATH_SIZE = 4200 };

static const char *const parts[] = {"wal", "db"};

static bool is_part(const char *name)
{
    return strcmp(name, parts[0]) == 0 || strcmp(name, parts[1]) == 0;
}

/* Beside wal/ and db/ the operator may keep anything. */
static bool is_ours(const char *name)
{
    static const char *const names[] = {"identity", "identity.new", "incarnation",
        "incarnation.new", "witness", "witness.new", "peers", "peers.new", "wal-ends", "new",
        "lock", "opening", "last-start", "last-start.new", "range-0", "range-0.new",
        IN_PLACE_SPARE};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (strcmp(name, names[i]) == 0) return true;
    }
    return is_part(name) || strncmp(name, "damaged-", strlen("damaged-")) == 0;
}

static bool is_trusted(int folder_fd, uid_t user)
{
    struct stat folder;
    return user == 0 || user == geteuid() ||
        (fstat(folder_fd, &folder) == 0 && folder.st_uid == user);
}

static enum err check_entry(
    int folder_fd, const char *path, const char *name, bool top, char *detail, size_t detail_size)
{
    struct stat entry;
    if (fstatat(folder_fd, name, &entry, AT_SYMLINK_NOFOLLOW) != 0) {
        if (errno == ENOENT) return OK;
        return err_explain(err_from_errno(errno), detail, detail_size,
            "%s/%s cannot be accessed (%s); run as the owner of the data directory.", path, name,
            strerror(errno));
    }
    if (S_ISREG(entry.st_mode) || S_ISDIR(entry.st_mode)) return OK;
    if (!S_ISLNK(entry.st_mode)) {
        return err_explain(ERR_MISMATCH, detail, detail_size,
            "%s/%s is a pipe, a socket or a device, where a file should be; remove it.", path,
            name);
    }
    if (!top || !is_part(name)) {
        return err_explain(ERR_MISMATCH, detail, detail_size,
            "%s/%s is a symbolic link, which is not followed; remove it, or put the file itself "
            "there.",
            path, name);
    }
    if (is_trusted(folder_fd, entry.st_uid)) return OK;
    return err_explain(ERR_MISMATCH, detail, detail_size,
        "%s/%s is a symbolic link that another user (%u) has made; remove it, or create it again "
        "as the node's user.",
        path, name, (unsigned)entry.st_uid);
}

/* What is missing, or no folder, is for those to find who need it. */
static enum err check_entries(
    int above_fd, const char *name, const char *path, bool top, char *detail, size_t detail_size)
{
    DIR *folder = file_list_folder(above_fd, name, 0);
    if (folder == NULL && (errno == ENOENT || errno == ENOTDIR)) return OK;
    if (folder == NULL) {
        return err_explain(err_from_errno(errno), detail, detail_size,
            "%s cannot be read (%s); make it readable and writable for this user, or run as its "
            "owner.",
            path, strerror(errno));
    }
    enum err err = OK;
    for (struct dirent *entry; err == OK && (entry = readdir(folder)) != NULL;) {
        if (top && !is_ours(entry->d_name)) continue;
        err = check_entry(file_listing_fd(folder), path, entry->d_name, top, detail, detail_size);
    }
    closedir(folder);
    return err;
}

enum err folder_check_links(int folder_fd, const char *path, char *detail, size_t detail_size)
{
    TRY(check_entries(folder_fd, ".", path, true, detail, detail_size));
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++) {
        char inner[PATH_SIZE];
        snprintf(inner, sizeof inner, "%s/%s", path, parts[i]);
        TRY(check_entries(folder_fd, parts[i], inner, false, detail, detail_size));
    }
    return OK;
}

static void tighten(int fd, const char *path)
{
    struct stat folder;
    if (fstat(fd, &folder) != 0 || (folder.st_mode & (S_IWGRP | S_IWOTH)) == 0) return;
    unsigned mode = folder.st_mode & 07777;
    if (folder.st_uid == geteuid() && fchmod(fd, 0700) == 0) {
        log_warn("the data directory was writable by other users; its mode is now 0700",
            "path=%s mode=%04o", path, mode);
    } else {
        log_warn("the data directory is writable by other users, who could replace its files; use "
                 "a subdirectory of it, or have its owner run chmod 700",
            "path=%s mode=%04o owner=%u", path, mode, (unsigned)folder.st_uid);
    }
}

void folder_tighten(int folder_fd, const char *path)
{
    tighten(folder_fd, path);
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++) {
        char inner[PATH_SIZE];
        snprintf(inner, sizeof inner, "%s/%s", path, parts[i]);
        int fd = file_open_folder(folder_fd, parts[i]);
        if (fd < 0) continue; /* who needs it will say so */
        tighten(fd, inner);
        close(fd);
    }
}
