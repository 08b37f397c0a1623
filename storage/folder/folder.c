#define _GNU_SOURCE
#include "storage/folder/folder.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "storage/folder/cut_off.h"
#include "storage/folder/folder_guard.h"
#include "storage/folder/folder_text.h"
#include "storage/folder/in_place.h"

/* The identity file decides what a folder is, so it is written completely under another
 * name, synced and renamed, and then the folder is synced. A folder with an identity is ours; one with wal/ or db/ and
 * no identity has lost it and is not changed; one with only what an interrupted creation or restore leaves is
 * still empty; any other belongs to another program. */

enum err folder_random_id(uint8_t id_out[16])
{
    size_t done = 0;
    while (done < 16) {
        ssize_t got = getrandom(id_out + done, 16 - done, 0);
        if (got < 0 && errno == EINTR) continue;
        if (got < 0) return err_from_errno(errno);
        done += (size_t)got;
    }
    return OK;
}

static enum err read_identity(int folder_fd, const char *path, struct folder_identity *identity_out,
    char *detail, size_t detail_size)
{
    char text[FOLDER_IDENTITY_MAX + 1];
    int fd = openat(folder_fd, "identity", O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (fd < 0 && errno == ENOENT) return ERR_NOT_FOUND;
    if (fd < 0 && errno == ELOOP)
        return err_explain(ERR_MISMATCH, detail, detail_size,
            "%s/identity is a symbolic link, which is not followed; put the file itself there.",
            path);
    if (fd < 0)
        return err_explain(err_from_errno(errno), detail, detail_size,
            "%s/identity cannot be read (%s); run as the owner of the data directory.", path,
            strerror(errno));
    size_t size = 0;
    enum err err = file_read_all(fd, text, sizeof text, &size);
    close(fd);
    if (err != OK)
        return err_explain(
            err, detail, detail_size, "%s/identity cannot be read: %s.", path, err_text(err));
    err = folder_identity_decode(bytes_of(text, size), identity_out);
    if (err == ERR_MISMATCH && identity_out->format < FOLDER_FORMAT_LEAST)
        snprintf(detail, detail_size,
            "%s was made by a pre-release of Duramen; take a backup with that version and restore "
            "it into a new data directory.",
            path);
    else if (err == ERR_MISMATCH)
        snprintf(detail, detail_size,
            "%s was written by a newer version of Duramen; start that version.", path);
    else if (err != OK)
        snprintf(detail, detail_size,
            "%s/identity is damaged (its checksum does not match); put the file back from a copy, "
            "or restore a backup into a new data directory.",
            path);
    return err;
}

enum err folder_read_identity(
    const char *path, struct folder_identity *identity_out, char *detail, size_t detail_size)
{
    if (detail_size > 0) detail[0] = 0;
    int fd = file_open_folder(AT_FDCWD, path);
    if (fd < 0)
        return err_explain(err_from_errno(errno), detail, detail_size, "%s cannot be opened: %s.",
            path, strerror(errno));
    enum err err = read_identity(fd, path, identity_out, detail, detail_size);
    if (err == ERR_NOT_FOUND)
        snprintf(detail, detail_size,
            "%s has no identity file: it is not a Duramen data directory, or the file is lost; "
            "check the path.",
            path);
    close(fd);
    return err;
}

static enum err make_subfolder(int folder_fd, const char *name)
{
    if (mkdirat(folder_fd, name, 0700) == 0 || errno == EEXIST) return OK;
    return err_from_errno(errno);
}

/* Makes `name` have this content, at once and durably: whole under another name, synced, renamed. */
static enum err replace_file(int folder_fd, const char *name, const char *text, size_t size)
{
    char fresh[32];
    snprintf(fresh, sizeof fresh, "%s.new", name);
    /* A left-over of an interruption; if it cannot go, the exclusive open says so. */
    (void)unlinkat(folder_fd, fresh, 0);
    int fd = openat(folder_fd, fresh, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0) return err_from_errno(errno);
    enum err err = file_write_all(fd, bytes_of(text, size));
    if (err == OK && fsync(fd) != 0) err = err_from_errno(errno);
    if (close(fd) != 0 && err == OK) err = err_from_errno(errno);
    if (err == OK && renameat(folder_fd, fresh, folder_fd, name) != 0) err = err_from_errno(errno);
    if (err == OK && fsync(folder_fd) != 0) err = err_from_errno(errno);
    return err;
}

/* The same for a file that has to be written on a full disk, too, and is never larger than a block: the one before it
 * is kept as `name`.new, and the next one is written over that, which takes no room. */
static enum err replace_in_turn(int folder_fd, const char *name, const char *text, size_t size)
{
    char other[32];
    snprintf(other, sizeof other, "%s.new", name);
    int fd = openat(folder_fd, other, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0) return err_from_errno(errno);
    enum err err = file_write_all(fd, bytes_of(text, size));
    if (err == OK && (ftruncate(fd, (off_t)size) != 0 || fsync(fd) != 0))
        err = err_from_errno(errno);
    close(fd);
    if (err != OK) return err;
    /* the first one has none before it, and some file systems cannot exchange names */
    if (renameat2(folder_fd, other, folder_fd, name, RENAME_EXCHANGE) != 0 &&
        renameat(folder_fd, other, folder_fd, name) != 0)
        return err_from_errno(errno);
    return fsync(folder_fd) == 0 ? OK : err_from_errno(errno);
}

/* Where there is no file to write over either: in place, which a power cut may tear. */
static enum err overwrite_file(int folder_fd, const char *name, const char *text, size_t size)
{
    int fd = openat(folder_fd, name, O_WRONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0) return ERR_FULL;
    in_place_release_spare(folder_fd);
    enum err err = file_write_all(fd, bytes_of(text, size));
    if (err == OK && fsync(fd) != 0) err = err_from_errno(errno);
    close(fd);
    in_place_take_spare(folder_fd);
    return err;
}

static enum err write_identity(int folder_fd, const struct folder_identity *identity)
{
    char text[FOLDER_IDENTITY_MAX];
    size_t size = folder_identity_encode(text, identity);
    TRY(replace_file(folder_fd, "identity", text, size));
    TRY(make_subfolder(folder_fd, "wal"));
    TRY(make_subfolder(folder_fd, "db"));
    return fsync(folder_fd) == 0 ? OK : err_from_errno(errno);
}

enum err folder_write_identity(const char *path, const struct folder_identity *identity)
{
    int fd = file_open_folder(AT_FDCWD, path);
    if (fd < 0) return err_from_errno(errno);
    enum err err = write_identity(fd, identity);
    close(fd);
    return err;
}

enum err folder_rewrite_identity(struct folder *folder, const struct folder_identity *identity)
{
    TRY(folder_write_identity(folder->path, identity));
    folder->identity = *identity;
    return OK;
}

bool folder_is_restored(const struct folder_identity *identity)
{
    uint8_t nothing[sizeof identity->restored_from] = {0};
    return memcmp(identity->restored_from, nothing, sizeof nothing) != 0;
}

/* The text has the same length as before and lies in one sector, which a disk writes whole or not at all: so a node can
 * do it on a full disk, too. */
enum err folder_raise_format(struct folder *folder, uint32_t format)
{
    struct folder_identity identity = folder->identity;
    char text[FOLDER_IDENTITY_MAX];
    if (identity.format >= format) return OK;
    identity.format = format;
    size_t size = folder_identity_encode(text, &identity);
    int fd = file_open_folder(AT_FDCWD, folder->path);
    if (fd < 0) return err_from_errno(errno);
    enum err err = replace_file(fd, "identity", text, size);
    if (err == ERR_FULL) err = overwrite_file(fd, "identity", text, size);
    close(fd);
    if (err == OK) folder->identity = identity;
    return err;
}

static enum err make_new(int folder_fd)
{
    int fd = openat(folder_fd, "new", O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0) return err_from_errno(errno);
    close(fd);
    return OK;
}

enum err folder_set_new(struct folder *folder, bool new)
{
    int fd = file_open_folder(AT_FDCWD, folder->path);
    if (fd < 0) return err_from_errno(errno);
    enum err err = OK;
    if (new)
        err = make_new(fd);
    else if (unlinkat(fd, "new", 0) != 0 && errno != ENOENT)
        err = err_from_errno(errno);
    if (err == OK && fsync(fd) != 0) err = err_from_errno(errno);
    close(fd);
    if (err == OK) folder->new = new;
    return err;
}

bool folder_is_new(const char *path)
{
    char name[4100];
    snprintf(name, sizeof name, "%s/new", path);
    return access(name, F_OK) == 0;
}

static enum err incarnation_read(int folder_fd, struct start_history *history_out)
{
    char text[INCARNATION_MAX];
    *history_out = (struct start_history){0};
    int fd = openat(folder_fd, "incarnation", O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (fd < 0) return errno == ENOENT ? OK : err_from_errno(errno);
    ssize_t got = read(fd, text, sizeof text);
    enum err err = got < 0 ? err_from_errno(errno) : OK;
    close(fd);
    return err == OK ? incarnation_decode(bytes_of(text, (size_t)got), history_out) : err;
}

enum err folder_check_incarnation(const char *path)
{
    int fd = file_open_folder(AT_FDCWD, path);
    if (fd < 0) return err_from_errno(errno);
    struct start_history history;
    enum err err = incarnation_read(fd, &history);
    close(fd);
    return err;
}

static enum err count_start(int folder_fd, struct start_history *history_out)
{
    uint64_t boot;
    char text[INCARNATION_MAX];
    TRY(incarnation_read(folder_fd, history_out));
    if (getrandom(&boot, sizeof boot, 0) != (ssize_t)sizeof boot) return ERR_IO;
    start_history_add(history_out, boot | 1);
    size_t size = incarnation_encode(text, history_out);
    enum err err = replace_in_turn(folder_fd, "incarnation", text, size);
    /* a node on a full disk has to start, if only to be emptied */
    return err == ERR_FULL ? overwrite_file(folder_fd, "incarnation", text, size) : err;
}

enum err folder_count_start(struct folder *folder, struct start_history *history_out)
{
    int fd = file_open_folder(AT_FDCWD, folder->path);
    if (fd < 0) return err_from_errno(errno);
    enum err err = count_start(fd, history_out);
    close(fd);
    return err;
}

enum err folder_read_note(const char *path, struct folder_note *note_out)
{
    char name[4100];
    struct stat status;
    struct bytes lines;
    size_t size = 0;
    snprintf(name, sizeof name, "%s/" FOLDER_NOTE_NAME, path);
    int fd = open(name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (fd < 0) return errno == ENOENT ? ERR_NOT_FOUND : ERR_IO;
    bool read = fstat(fd, &status) == 0 && S_ISREG(status.st_mode) &&
        file_read_all(fd, note_out->lines, sizeof note_out->lines, &size) == OK;
    close(fd);
    if (!read) return ERR_IO;
    TRY(note_decode(bytes_of(note_out->lines, size), &lines));
    memmove(note_out->lines, lines.at, lines.size);
    note_out->lines[lines.size] = '\0';
    note_out->foreign = (status.st_uid != 0 && status.st_uid != geteuid()) ||
        (status.st_mode & (S_IWGRP | S_IWOTH)) != 0;
    return OK;
}

static bool has_note(const char *path, struct bytes lines)
{
    struct folder_note *note = malloc(sizeof *note);
    bool same = note != NULL && folder_read_note(path, note) == OK && !note->foreign &&
        bytes_equal(lines, bytes_of_text(note->lines));
    free(note);
    return same;
}

enum err folder_write_note(const struct folder *folder, struct bytes lines)
{
    if (has_note(folder->path, lines)) return OK;
    int fd = file_open_folder(AT_FDCWD, folder->path);
    if (fd < 0) return err_from_errno(errno);
    struct buffer text = {0};
    note_encode(&text, lines);
    enum err err = text.failed ? ERR_NOMEM : text.size > FOLDER_NOTE_MAX ? ERR_INVALID : OK;
    if (err == OK) err = replace_file(fd, FOLDER_NOTE_NAME, (const char *)text.at, text.size);
    buffer_deinit(&text);
    close(fd);
    return err;
}

/* What a folder without an identity file contains. */
struct contents {
    char foreign[256]; /* the name of another program's file; "": none */
    bool lost; /* our own data, whose identity file is missing */
    bool moved; /* wal/ and db/ are those of an unfinished restore */
};

/* Ignores what the file system, or an interrupted creation or restore, leaves in an empty folder. */
static enum err look_around(int folder_fd, struct contents *out)
{
    *out = (struct contents){0};
    DIR *folder = file_list_folder(folder_fd, ".", 0);
    if (folder == NULL) return err_from_errno(errno);
    bool wal = false, db = false, witness = false, moved = false, moving;
    for (struct dirent *entry = readdir(folder); entry != NULL; entry = readdir(folder)) {
        const char *name = entry->d_name;
        static const char *const harmless[] = {".", "..", "lock", "identity.new", "incarnation",
            "incarnation.new", "witness.new", "new", IN_PLACE_SPARE, "lost+found"};
        bool known = false;
        for (size_t i = 0; i < sizeof harmless / sizeof *harmless; i++)
            known = known || strcmp(name, harmless[i]) == 0;
        if (known) continue;
        if (cut_off_is_one(folder_fd, name, "", &moving)) {
            moved = moved || moving;
        } else if (strcmp(name, "witness") == 0) {
            witness = true;
        } else if (strcmp(name, "wal") == 0) {
            wal = true;
        } else if (strcmp(name, "db") == 0) {
            db = true;
        } else if (out->foreign[0] == 0) {
            snprintf(out->foreign, sizeof out->foreign, "%s", name);
        }
    }
    closedir(folder);
    out->moved = moved && !witness;
    if (out->moved) wal = db = false;
    out->lost = witness || (wal && db);
    if (out->foreign[0] == 0 && wal != db)
        snprintf(out->foreign, sizeof out->foreign, "%s", wal ? "wal" : "db");
    return OK;
}

enum err folder_check_empty(const char *path)
{
    struct contents found;
    int fd = file_open_folder(AT_FDCWD, path);
    if (fd < 0) return errno == ENOTDIR ? ERR_EXISTS : err_from_errno(errno);
    enum err err = look_around(fd, &found);
    close(fd);
    if (err != OK) return err;
    return found.lost || found.foreign[0] != 0 ? ERR_EXISTS : OK;
}

static enum err take_lock(
    int folder_fd, const char *path, int *lock_out, char *detail, size_t detail_size)
{
    int fd =
        openat(folder_fd, "lock", O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
    if (fd < 0) {
        bool permission = errno == EACCES || errno == EPERM || errno == EROFS;
        return err_explain(permission ? ERR_PERMISSION : err_from_errno(errno), detail, detail_size,
            "%s cannot be written to (%s); %s.", path, strerror(errno),
            permission ? "make it writable for this user, or run as its owner"
                       : "check the file system it is on");
    }
    int locked = flock(fd, LOCK_EX | LOCK_NB);
    if (locked != 0 && (errno == EWOULDBLOCK || errno == EINTR)) {
        char owner[24] = {0};
        ssize_t got = pread(fd, owner, sizeof owner - 1, 0);
        uint64_t pid = 0;
        size_t digits = got > 0 ? strspn(owner, "0123456789") : 0;
        if (digits > 0) (void)bytes_decimal(bytes_of(owner, digits), INT32_MAX, &pid);
        if (pid > 0)
            snprintf(detail, detail_size,
                "%s is in use by another process (%" PRIu64 "); stop it first.", path, pid);
        else
            snprintf(detail, detail_size, "%s is in use by another process; stop it first.", path);
        close(fd);
        return ERR_BUSY;
    }
    if (locked != 0) {
        enum err err = err_from_errno(errno);
        snprintf(detail, detail_size, "%s cannot be locked (%s); use a local file system.", path,
            strerror(errno));
        close(fd);
        return err;
    }
    /* Who holds it, for the sentence above only: that it could not be noted is no reason to stop. */
    char text[24];
    int size = snprintf(text, sizeof text, "%ld\n", (long)getpid());
    (void)!ftruncate(fd, 0);
    (void)!pwrite(fd, text, (size_t)size, 0);
    *lock_out = fd;
    return OK;
}

enum err folder_clear_restore(const char *path)
{
    struct contents found;
    int fd = file_open_folder(AT_FDCWD, path);
    if (fd < 0) return err_from_errno(errno);
    enum err err = look_around(fd, &found);
    if (err == OK && !found.lost && found.foreign[0] == 0) cut_off_remove(fd, "", found.moved);
    close(fd);
    return err;
}

static enum err create(int folder_fd, const char *path, const struct folder_identity *wanted,
    struct folder_identity *identity_out, char *detail, size_t detail_size)
{
    static const uint8_t zeros[16];
    struct folder_identity identity = *wanted;
    identity.format = FOLDER_FORMAT_LEAST;
    enum err err = OK;
    if (memcmp(identity.cluster_id, zeros, 16) == 0) err = folder_random_id(identity.cluster_id);
    if (err == OK && memcmp(identity.node_id, zeros, 16) == 0)
        err = folder_random_id(identity.node_id);
    if (identity.name[0] == 0)
        snprintf(identity.name, sizeof identity.name, "node-%02x%02x%02x%02x", identity.node_id[0],
            identity.node_id[1], identity.node_id[2], identity.node_id[3]);
    if (!folder_name_valid(identity.name))
        return err_explain(ERR_INVALID, detail, detail_size,
            "A node's name has 1 to 63 letters, digits, '_', '-' and '.' and does not begin with "
            "'.'; choose another.");
    if (identity.ranges == 0 || identity.ranges >= UINT16_MAX)
        return err_explain(
            ERR_INVALID, detail, detail_size, "The number of ranges must be between 1 and 65534.");
    if (err == OK) err = folder_clear_restore(path);
    /* a volume may be root's: folder_tighten() has said what that means */
    if (err == OK && fchmod(folder_fd, 0700) != 0 && errno != EPERM) err = err_from_errno(errno);
    /* first: without it an identity says that there was data */
    if (err == OK) err = make_new(folder_fd);
    if (err == OK) err = write_identity(folder_fd, &identity);
    if (err == OK) err = file_sync_folder_of(path);
    if (err != OK)
        snprintf(detail, detail_size,
            "%s cannot be set up: %s; check its permissions and free space.", path, err_text(err));
    *identity_out = identity;
    return err;
}

/* Opens the folder itself, and makes it first if it does not exist and may be new. */
static enum err open_path(
    const char *path, bool existing, int *fd_out, char *detail, size_t detail_size)
{
    int fd = file_open_folder(AT_FDCWD, path);
    if (fd < 0 && errno == ENOENT && !existing) {
        if (mkdir(path, 0700) != 0 && errno != EEXIST) {
            return err_explain(errno == EROFS ? ERR_PERMISSION : err_from_errno(errno), detail,
                detail_size, "%s cannot be created (%s); %s.", path, strerror(errno),
                errno == ENOENT ? "create its parent directory first"
                                : "check the permissions of its parent directory");
        }
        fd = file_open_folder(AT_FDCWD, path);
    }
    if (fd < 0)
        return err_explain(errno == ENOTDIR ? ERR_MISMATCH : err_from_errno(errno), detail,
            detail_size, "%s cannot be opened as a directory (%s); check the path.", path,
            strerror(errno));
    *fd_out = fd;
    return OK;
}

/* Reads whose folder it is. *absent_out: nobody's yet, and it may be made one (not if it should be `existing`). */
static enum err recognise(int fd, const char *path, bool existing,
    struct folder_identity *identity_out, bool *absent_out, char *detail, size_t detail_size)
{
    struct contents found = {0};
    enum err err = read_identity(fd, path, identity_out, detail, detail_size);
    bool absent = err == ERR_NOT_FOUND;
    *absent_out = absent;
    if (absent) err = look_around(fd, &found);
    if (err != OK && detail[0] == 0)
        snprintf(detail, detail_size, "%s cannot be read: %s.", path, err_text(err));
    if (err != OK) return err;
    if (absent && found.lost)
        return err_explain(ERR_CORRUPT, detail, detail_size,
            "%s holds data but its identity file is missing; put the file back from a copy, or "
            "restore a backup into a new data directory.",
            path);
    if (absent && found.foreign[0] != 0)
        return err_explain(ERR_MISMATCH, detail, detail_size,
            "The directory %s is not empty and not a Duramen data directory (it has '%.60s'); "
            "choose another.",
            path, found.foreign);
    if (absent && existing)
        return err_explain(ERR_NOT_FOUND, detail, detail_size,
            "%s is not a Duramen data directory: it is empty.", path);
    return OK;
}

bool folder_init(struct folder *folder, const char *path)
{
    *folder = (struct folder){.lock_fd = -1};
    if (path[0] == 0 || strlen(path) >= sizeof folder->path) return false;
    snprintf(folder->path, sizeof folder->path, "%s", path);
    snprintf(folder->wal, sizeof folder->wal, "%s/wal", path);
    snprintf(folder->db, sizeof folder->db, "%s/db", path);
    return true;
}

enum err folder_open(const char *path, bool existing, const struct folder_identity *wanted,
    struct folder *folder_out, char *detail, size_t detail_size)
{
    ASSERT(detail_size > 0);
    detail[0] = 0;
    struct folder folder;
    if (!folder_init(&folder, path))
        return err_explain(ERR_INVALID, detail, detail_size,
            "The path of the data directory is %s; choose another.",
            path[0] == 0 ? "empty" : "too long");
    int fd = -1;
    TRY(open_path(path, existing, &fd, detail, detail_size));
    /* Before the lock, because making the lock file already would change somebody else's folder. */
    bool absent = false;
    enum err err = recognise(fd, path, existing, &folder.identity, &absent, detail, detail_size);
    if (err == OK) err = folder_check_links(fd, path, detail, detail_size);
    if (err == OK) err = take_lock(fd, path, &folder.lock_fd, detail, detail_size);
    if (err == OK && !existing) folder_tighten(fd, path); /* who insists on that only has a look */
    if (err == OK && absent) {
        /* Somebody else may have created it between the look and the lock. */
        err = read_identity(fd, path, &folder.identity, detail, detail_size);
        if (err == ERR_NOT_FOUND) {
            err = create(fd, path, wanted, &folder.identity, detail, detail_size);
        }
    }
    if (err == OK && !existing) in_place_prepare(fd, path);
    close(fd);
    if (err != OK) {
        folder_close(&folder);
        return err;
    }
    folder.new = folder_is_new(path);
    *folder_out = folder;
    return OK;
}

void folder_close(struct folder *folder)
{
    if (folder->lock_fd >= 0) close(folder->lock_fd);
    folder->lock_fd = -1;
}
