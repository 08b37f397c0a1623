#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/cli/operator.h"
#include "server/cli/paths.h"
#include "storage/archive/backup.h"

/* duramen backup. */

/* A file is written past the system's memory, piece by piece: so it does not push out what the node on this machine has
 * there, nor does its disk have to take the whole file at once in the end, while the node wants to read. */
enum { PIECE = 1 << 20, PIECE_ALIGNED = 4096 };

struct download {
    int fd;
    uint8_t *piece; /* being filled; NULL: the bytes go as they come */
    size_t piece_size;
    int error; /* errno of a failed write */
    enum err wrong; /* what the check says of the bytes */
    struct backup_check check;
    bool terminal;
    double started_s, shown_s;
};

/* True: the file was written past the memory, and is not any more. */
static bool write_through_memory(int fd)
{
    int flags = fcntl(fd, F_GETFL);
    return flags >= 0 && (flags & O_DIRECT) != 0 && fcntl(fd, F_SETFL, flags & ~O_DIRECT) == 0;
}

static bool write_all(struct download *download, struct bytes bytes)
{
    while (bytes.size > 0) {
        ssize_t wrote = write(download->fd, bytes.at, bytes.size);
        if (wrote < 0 && errno == EINTR) continue;
        if (wrote < 0 && errno == EINVAL && write_through_memory(download->fd)) continue;
        if (wrote < 0) {
            download->error = errno;
            return false;
        }
        bytes = bytes_of(bytes.at + wrote, bytes.size - (size_t)wrote);
    }
    return true;
}

static bool write_body(void *ctx, struct bytes bytes)
{
    struct download *download = ctx;
    download->wrong = backup_check_take(&download->check, bytes);
    if (download->wrong != OK) return false;
    if (download->piece == NULL) return write_all(download, bytes);
    while (bytes.size > 0) {
        size_t room = PIECE - download->piece_size, size = bytes.size < room ? bytes.size : room;
        memcpy(download->piece + download->piece_size, bytes.at, size);
        download->piece_size += size;
        bytes = bytes_of(bytes.at + size, bytes.size - size);
        if (download->piece_size < PIECE) continue;
        if (!write_all(download, bytes_of(download->piece, PIECE))) return false;
        download->piece_size = 0;
    }
    return true;
}

/* One line on a terminal, ten times a second at most, removed at the end. */
static void show_download(void *ctx, uint64_t received, uint64_t total)
{
    struct download *download = ctx;
    const struct backup_check *check = &download->check;
    (void)total; /* nobody knows the bytes in advance, but about how many entries there are */
    if (!cli_progress_due(&download->shown_s)) return;
    if (received == 0) {
        fputs("\rlooking for a moment at which all ranges stand still\033[K", stderr);
        download->started_s = download->shown_s;
        return;
    }
    double elapsed = download->shown_s - download->started_s;
    double part = check->expected == 0 ? 0 : (double)check->entries / (double)check->expected;
    if (part > 0.99) part = 0.99; /* it was an estimate */
    cli_bar(part, (double)received, elapsed, part > 0 ? elapsed * (1 - part) / part : -1);
}

static bool complain_of_download(
    const struct operator_input *input, const struct download *download, const char *detail)
{
    const char *why = download->check.detail;
    if (download->error != 0)
        cli_complain("%s cannot be written: %s", input->out, strerror(download->error));
    else if (download->wrong == ERR_CLOSED)
        cli_complain("%s has given the backup up: %s", operator_node(input), why);
    else if (download->wrong != OK)
        cli_complain("the backup came over damaged or incomplete and was thrown away: %s",
            why[0] != '\0' ? why : err_text(download->wrong));
    else
        cli_complain("%s", detail);
    return false;
}

/* False after complaining. */
static bool fetch_backup(struct operator_input *input, struct download *download)
{
    enum { PATIENCE_S = 300 }; /* it begins with a checkpoint */
    download->terminal = isatty(STDERR_FILENO) != 0;
    download->started_s = download->shown_s = cli_now_s();
    download->wrong = OK;
    struct client_request request = {.path = input->local ? "/backup?consistency=local" : "/backup",
        .patience_s = PATIENCE_S,
        .on_body = write_body,
        .on_progress = download->terminal ? show_download : NULL,
        .ctx = download};
    enum err err = operator_try(input, &request);
    if (download->terminal) fputs("\r\033[K", stderr);
    if (err == OK && !download->check.complete) {
        download->wrong = ERR_CORRUPT;
        snprintf(download->check.detail, sizeof download->check.detail, "it ends too early");
    }
    return err == OK && download->wrong == OK
        ? true
        : complain_of_download(input, download, request.detail);
}

/* Makes the rename itself durable. */
static bool sync_folder_of(const char *file)
{
    char *copy = strdup(file);
    if (copy == NULL) return false;
    int fd = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    free(copy);
    bool done = fd >= 0 && fsync(fd) == 0;
    if (fd >= 0) close(fd);
    return done;
}

/* Where a backup goes. */
enum target {
    TARGET_NONE, /* nowhere: the complaint is made */
    TARGET_FILE, /* a new file, or one that is replaced when the new one is whole */
    TARGET_STREAM, /* a device, a pipe: it takes the bytes as they come, and stays what it is */
};

/* Only the last rename could tell otherwise, after everything was copied. */
static bool replaceable(const char *path)
{
    struct statx status;
    if (access(path, W_OK) != 0) {
        cli_complain("%s cannot be replaced: %m", path);
        return false;
    }
    if (statx(AT_FDCWD, path, 0, 0, &status) == 0 &&
        (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0) {
        cli_complain("%s is a mount of its own and cannot be replaced; name a file in a folder, or "
                     "write --out - > %s",
            path, path);
        return false;
    }
    return true;
}

/* Looks at what stands there before anything is copied. *path_out: free() it; behind a link the file itself. */
static enum target judge_target(const char *out, char **path_out)
{
    struct stat status;
    *path_out = NULL;
    if (stat(out, &status) != 0) {
        int number = errno;
        if (number == ENOENT && lstat(out, &status) != 0) {
            *path_out = strdup(out);
            return *path_out == NULL ? TARGET_NONE : TARGET_FILE;
        }
        cli_complain(number == ENOENT ? "%s is a symbolic link to a file that does not exist"
                                      : "%s cannot be looked at: %s",
            out, strerror(number));
        return TARGET_NONE;
    }
    if (S_ISDIR(status.st_mode) || S_ISSOCK(status.st_mode)) {
        cli_complain("%s is a %s; name a file for the backup", out,
            S_ISDIR(status.st_mode) ? "folder" : "socket");
        return TARGET_NONE;
    }
    *path_out = realpath(out, NULL);
    if (!S_ISREG(status.st_mode)) return TARGET_STREAM;
    if (*path_out == NULL) cli_complain("%s cannot be resolved: %m", out);
    return *path_out != NULL && replaceable(*path_out) ? TARGET_FILE : TARGET_NONE;
}

/* -1 after complaining. A pipe may get its reader a little later. */
static int open_stream(const char *out)
{
    enum { READER_WITHIN_MS = 5000, STEP_MS = 20 };
    int fd = open(out, O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    for (int waited = 0; fd < 0 && errno == ENXIO && waited < READER_WITHIN_MS; waited += STEP_MS) {
        usleep(STEP_MS * 1000);
        fd = open(out, O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    }
    if (fd < 0) {
        cli_complain(
            errno == ENXIO ? "%s: nobody reads from this pipe" : "%s cannot be opened: %m", out);
        return -1;
    }
    (void)fcntl(fd, F_SETFL, O_WRONLY); /* cannot fail; writes are to wait for the reader */
    return fd;
}

static int backup_to_stream(struct operator_input *input, int fd)
{
    struct download download = {.fd = fd};
    if (isatty(fd)) {
        cli_complain("a backup is no text for a terminal; redirect it or give --out FILE");
        return CLI_USAGE;
    }
    /* of no bytes: says whether it is open for writing at all, before anything is copied */
    if (write(fd, "", 0) != 0) {
        cli_complain("%s cannot be written: %m", input->out);
        return CLI_FAILED;
    }
    bool fetched = fetch_backup(input, &download);
    backup_check_deinit(&download.check);
    if (!fetched) return CLI_FAILED;
    /* pipes and most devices know no sync */
    if (fsync(fd) == 0 || errno == EINVAL || errno == ENOTSUP) return CLI_DONE;
    cli_complain("%s cannot be synced: %m", input->out);
    return CLI_FAILED;
}

/* The file under its temporary name, empty and ours alone; -1 after complaining. */
static int open_partial(const char *partial)
{
    for (;;) {
        struct stat opened, named;
        int fd = open(partial, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
        if (fd < 0) {
            cli_complain("%s cannot be created: %m", partial);
            return -1;
        }
        if (flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
            cli_complain("%s is being written by another backup", partial);
        } else if (fstat(fd, &opened) != 0 || !S_ISREG(opened.st_mode)) {
            cli_complain("%s is no plain file; remove it", partial);
        } else if (stat(partial, &named) != 0 || named.st_ino != opened.st_ino) {
            close(fd); /* the other backup has just put it in its place */
            continue;
        } else if (ftruncate(fd, 0) == 0 && fchmod(fd, 0600) == 0) {
            return fd;
        } else {
            cli_complain("%s cannot be written: %m", partial);
        }
        close(fd);
        return -1;
    }
}

/* A leader that dies while it sends takes its moment with it; the others have another one. */
static bool fetch_whole(struct operator_input *input, struct download *download)
{
    enum { TIMES = 3 };
    for (int time = 1;; time++) {
        if (fetch_backup(input, download)) return true;
        if (download->wrong != ERR_CLOSED || time == TIMES) return false;
        if (ftruncate(download->fd, 0) != 0 || lseek(download->fd, 0, SEEK_SET) != 0) return false;
        cli_complain("it is begun anew");
        backup_check_deinit(&download->check);
        download->check = (struct backup_check){0};
        download->piece_size = 0;
    }
}

/* Fills the file under its temporary name, checking what comes, and puts it in its place. */
static int fill_and_rename(
    struct operator_input *input, const char *partial, const char *path, struct download *download)
{
    char size[32];
    if (!fetch_whole(input, download)) return CLI_FAILED;
    (void)write_through_memory(download->fd); /* the last piece may have any size */
    if (!write_all(download, bytes_of(download->piece, download->piece_size))) {
        cli_complain("%s cannot be written: %s", partial, strerror(download->error));
        return CLI_FAILED;
    }
    if (fsync(download->fd) != 0) {
        cli_complain("%s cannot be synced: %m", partial);
        return CLI_FAILED;
    }
    if (rename(partial, path) != 0) {
        cli_complain("%s cannot be renamed to %s: %m", partial, path);
        return CLI_FAILED;
    }
    if (!sync_folder_of(path)) {
        cli_complain("the folder of %s cannot be synced: %m", path);
        return CLI_FAILED;
    }
    printf("%s: %llu entries as of LSN %llu, %s, checked\n", input->out,
        (unsigned long long)download->check.entries, (unsigned long long)download->check.header.lsn,
        cli_bytes((double)download->check.bytes, size, sizeof size));
    return CLI_DONE;
}

static int backup_to_file(struct operator_input *input, const char *path)
{
    char *partial;
    if (asprintf(&partial, "%s.partial", path) < 0) return CLI_FAILED;
    struct download download = {
        .fd = open_partial(partial), .piece = aligned_alloc(PIECE_ALIGNED, PIECE)};
    int code = CLI_FAILED;
    if (download.fd >= 0) {
        int flags = fcntl(download.fd, F_GETFL);
        if (download.piece != NULL) (void)fcntl(download.fd, F_SETFL, flags | O_DIRECT);
        code = fill_and_rename(input, partial, path, &download);
        if (code != CLI_DONE) unlink(partial);
        close(download.fd); /* last: it holds the lock */
    }
    backup_check_deinit(&download.check);
    free(download.piece);
    free(partial);
    return code;
}

static int run_backup(const struct command_line *line)
{
    struct operator_input *input = line->values;
    if (input->out == NULL || input->out[0] == '\0')
        subcommand_refuse(
            line, "where shall the backup go? give --out FILE (- is standard output)");
    if (path_check("--out", "file", input->out, cli_complain_setting, NULL) != OK) return CLI_USAGE;
    signal(SIGPIPE, SIG_IGN); /* a reader that ends is an error to be told */
    if (strcmp(input->out, "-") == 0) {
        input->out = "standard output";
        return backup_to_stream(input, STDOUT_FILENO);
    }
    char *path;
    int code = CLI_FAILED;
    switch (judge_target(input->out, &path)) {
    case TARGET_NONE:
        break;
    case TARGET_FILE:
        code = backup_to_file(input, path);
        break;
    case TARGET_STREAM: {
        int fd = open_stream(input->out);
        if (fd >= 0) code = backup_to_stream(input, fd);
        if (fd >= 0 && close(fd) != 0 && code == CLI_DONE) {
            cli_complain("%s cannot be written: %m", input->out);
            code = CLI_FAILED;
        }
        break;
    }
    }
    free(path);
    return code;
}

static const struct option_spec backup_options[] = {NODE_OPTIONS,
    {"out", "FILE", OPTION_TEXT, INPUT(out), "", "where the backup goes; - is standard output"},
    {"local", NULL, OPTION_SWITCH, INPUT(local), "",
        "only what this node itself has, perhaps old: when a majority is lost for good"},
    {0}};

const struct subcommand cli_backup = {"backup", "copy a running node's data into one file",
    run_backup, OPERATOR(backup_options),
    .doc = "Copies the data of a running cluster, as of one moment, into one compressed and "
           "checksummed file. Any node can be asked. FILE appears, or is replaced, only when the "
           "whole backup is on disk "
           "and was checked; until then it is called FILE.partial. A device or a named pipe takes "
           "the backup as it comes.\v"
           "Examples:\n"
           "  duramen backup --out monday.backup\n"
           "  duramen backup --node db1:7380 --out - | ssh vault 'cat > db1.backup'"};
