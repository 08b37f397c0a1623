#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "cli/backup/backup.h"

/* A backup on its way from a node: checked, encrypted if there is a key, and only then written. */

struct download {
    struct sink sink;
    char *cluster_at; /* in the name of an upload: gets the digits of the cluster's id */
    enum err wrong; /* what the check says of the bytes */
    struct backup_check check;
    struct backup_losses *losses; /* is filled in; may be NULL */
    char cluster_id[33]; /* after the transfer, if the header has come */
    bool may_restart; /* after a failure: the node or S3 has given up just this attempt */
    double started_s, shown_s;
};

static bool write_body(void *ctx, struct bytes bytes)
{
    struct download *download = ctx;
    struct backup_name name;
    download->wrong = backup_check_take(&download->check, bytes);
    if (download->wrong != OK) return false;
    bytes_hex(bytes_of(download->check.header.cluster_id, sizeof name.cluster / 2), name.cluster);
    if (download->cluster_at != NULL)
        memcpy(download->cluster_at, name.cluster, sizeof name.cluster - 1);
    const struct backup_check *check = &download->check;
    if (download->sink.upload != NULL && check->entries > 0)
        download->sink.upload->expected = check->bytes / check->entries * check->expected;
    return sink_write(&download->sink, bytes);
}

/* One line on a terminal, ten times a second at most, removed at the end. */
static void show_download(void *ctx, uint64_t received, uint64_t total)
{
    struct download *download = ctx;
    const struct backup_check *check = &download->check;
    (void)total; /* nobody knows the bytes in advance, but about how many entries there are */
    if (!cli_progress_due(&download->shown_s)) return;
    if (received == 0) {
        fputs("\rwaiting for the cluster to take a snapshot\033[K", stderr);
        download->started_s = download->shown_s;
        return;
    }
    double elapsed = download->shown_s - download->started_s;
    double part = check->expected == 0 ? 0 : (double)check->entries / (double)check->expected;
    if (part > 0.99) part = 0.99; /* it was an estimate */
    cli_bar(part, (double)received, elapsed, part > 0 ? elapsed * (1 - part) / part : -1);
}

static enum fetched complain_of_write(const char *name)
{
    (void)place_unwritable(name);
    return FETCH_UNWRITABLE;
}

static enum fetched transfer(struct operator_input *input, struct download *download)
{
    enum { PATIENCE_S = 300 }; /* it begins with a checkpoint */
    const char *why = download->check.detail;
    bool terminal = isatty(STDERR_FILENO) != 0;
    download->started_s = download->shown_s = cli_now_s();
    struct client_request request = {.path = input->salvage ? "/backup?consistency=salvage"
            : input->local                                  ? "/backup?consistency=local"
                                                            : "/backup",
        .patience_s = PATIENCE_S,
        .on_body = write_body,
        .on_progress = terminal ? show_download : NULL,
        .ctx = download};
    enum err err = operator_try(input, &request);
    if (terminal) fputs("\r\033[K", stderr);
    if (err == OK && download->check.complete && sink_end(&download->sink)) return FETCHED;
    if (download->sink.failed) return FETCH_UNWRITABLE;
    if (err == OK) {
        download->wrong = ERR_CORRUPT;
        why = "it ends too early";
    }
    if (download->wrong == ERR_CLOSED) {
        cli_complain("%s could not finish the backup: %s", operator_node(input), why);
    } else if (download->wrong == ERR_MISMATCH) {
        cli_complain(
            "%s sent a backup in a newer format; upgrade this program to the node's version",
            operator_node(input));
        return FETCH_FAILED;
    } else if (download->wrong != OK) {
        cli_complain("the backup arrived damaged or incomplete (%s); run it again",
            why[0] != '\0' ? why : err_text(download->wrong));
    } else {
        cli_fail(request.code, "%s", request.detail);
    }
    return request.status == 200 ? FETCH_BROKE_OFF : FETCH_FAILED;
}

/* Runs the download, and frees its memory. */
static enum fetched fetch(struct operator_input *input, struct download *download)
{
    enum fetched fetched = transfer(input, download);
    if (fetched == FETCHED && download->losses != NULL)
        *download->losses = backup_check_losses(&download->check);
    const struct backup_header *header = &download->check.header;
    if (header->format != 0)
        bytes_hex(bytes_of(header->cluster_id, sizeof header->cluster_id), download->cluster_id);
    download->may_restart = download->wrong == ERR_CLOSED ||
        (download->sink.upload != NULL && download->sink.upload->must_restart);
    backup_check_deinit(&download->check);
    sink_deinit(&download->sink);
    return fetched;
}

enum fetched backup_fetch_stream(struct operator_input *input, const struct encryption_key *key,
    int fd, const char *name, struct backup_losses *losses_out)
{
    struct download download = {.sink = {.fd = fd, .name = name, .key = key}};
    download.losses = losses_out;
    return fetch(input, &download);
}

/* ---- files ---- */

/* -1 after complaining. */
static int open_locked(const char *path)
{
    for (;;) {
        struct stat opened, named;
        int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
        if (fd < 0) {
            cli_complain("%s cannot be created: %m; check that its directory exists and that you "
                         "may write to it",
                path);
            return -1;
        }
        if (flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
            cli_complain("%s is being written by another backup; wait until that has ended", path);
        } else if (fstat(fd, &opened) != 0 || !S_ISREG(opened.st_mode)) {
            cli_complain("%s is not a regular file; remove it", path);
        } else if (stat(path, &named) != 0 || named.st_ino != opened.st_ino) {
            close(fd); /* the other backup has just put it in its place */
            continue;
        } else if (fchmod(fd, 0600) == 0) {
            return fd;
        } else {
            (void)complain_of_write(path);
        }
        close(fd);
        return -1;
    }
}

bool partial_open(struct partial *partial, const char *path)
{
    backup_stop_hold(true);
    *partial = (struct partial){.path = path, .fd = open_locked(path)};
    if (partial->fd >= 0) backup_stop_removes(path);
    backup_stop_hold(false);
    return partial->fd >= 0;
}

/* *given_up_out: another attempt may succeed. */
static enum fetched fetch_file(const struct partial *partial, struct operator_input *input,
    const struct encryption_key *key, struct backup_info *info_out, bool *given_up_out)
{
    int fd = partial->fd;
    struct s3_upload upload = {.url = partial->path, .is_scheduled = partial->is_scheduled};
    struct download download = {
        .sink = {.fd = fd, .upload = fd < 0 ? &upload : NULL, .name = partial->path, .key = key},
        .cluster_at = partial->cluster_at};
    if (fd >= 0 && (ftruncate(fd, 0) != 0 || lseek(fd, 0, SEEK_SET) != 0))
        return complain_of_write(partial->path);
    if (fd >= 0) sink_bypass_cache(&download.sink);
    enum fetched fetched = fetch(input, &download);
    memcpy(info_out->cluster_id, download.cluster_id, sizeof download.cluster_id);
    *given_up_out = download.may_restart;
    return fetched;
}

enum fetched partial_fill(struct partial *partial, struct operator_input *input,
    const struct encryption_key *key, struct backup_info *info_out)
{
    enum { TIMES = 3 };
    char detail[512] = "";
    /* a leader that dies while it sends takes its moment with it; the others have another one */
    for (int time = 1;; time++) {
        bool given_up = false;
        enum fetched fetched = fetch_file(partial, input, key, info_out, &given_up);
        if (fetched == FETCHED) break;
        if (!given_up || time == TIMES) return fetched;
        cli_complain("the backup starts over");
    }
    if (partial->fd >= 0 && fsync(partial->fd) != 0) return complain_of_write(partial->path);
    enum err err = backup_read_back(partial->path, key, NULL, info_out, detail, sizeof detail);
    if (err == OK) return FETCHED;
    /* the object may be good, and only its download bad */
    cli_complain("the new backup failed verification and %s: %s",
        partial->fd < 0 ? "stays, like all older ones; run `duramen verify` on it"
                        : "was discarded; check the disk",
        detail[0] != '\0' ? detail : err_text(err));
    return FETCH_UNVERIFIED;
}

bool partial_rename(struct partial *partial, const char *path)
{
    backup_stop_hold(true);
    partial->named = rename(partial->path, path) == 0;
    if (partial->named) backup_stop_removes(NULL);
    if (!partial->named) cli_complain("%s cannot be renamed to %s: %m", partial->path, path);
    backup_stop_hold(false);
    if (!partial->named) return false;
    if (file_sync_folder_of(path) == OK) return true;
    return cli_complain("the directory of %s cannot be synced: %m; check the disk", path);
}

void partial_close(struct partial *partial)
{
    backup_stop_hold(true);
    if (!partial->named) unlink(partial->path);
    backup_stop_removes(NULL);
    backup_stop_hold(false);
    close(partial->fd); /* last: it holds the lock */
}

/* ---- reading back ---- */

struct reading {
    int fd;
    bool terminal;
    double shown_s;
    uint64_t forgotten; /* bytes at the file's start that are not in memory */
};

static void on_read(void *ctx, uint64_t done, uint64_t total)
{
    enum { FORGET_BYTES = 32 << 20 };
    struct reading *reading = ctx;
    if (done - reading->forgotten >= FORGET_BYTES) {
        (void)posix_fadvise(reading->fd, 0, (off_t)done, POSIX_FADV_DONTNEED);
        reading->forgotten = done;
    }
    if (reading->terminal && total > 0 && cli_progress_due(&reading->shown_s))
        fprintf(stderr, "\rverifying, %.0f%%\033[K", 100.0 * (double)done / (double)total);
}

enum err backup_read_back(const char *path, const struct encryption_key *key,
    struct backup_drops *drops, struct backup_info *info_out, char *detail, size_t detail_size)
{
    /* if it cannot be opened, the reader says why */
    struct reading reading = {.fd = open(path, O_RDONLY | O_CLOEXEC),
        .terminal = isatty(STDERR_FILENO) != 0,
        .shown_s = cli_now_s()};
    struct backup_observer observer = {.ctx = &reading,
        .progress = on_read,
        .buckets = drops != NULL ? drops->here : NULL,
        .now_ms = drops != NULL ? drops->now_ms : 0};
    (void)posix_fadvise(reading.fd, 0, 0, POSIX_FADV_DONTNEED);
    enum err err = place_read(path, key, NULL, observer, info_out, detail, detail_size);
    (void)posix_fadvise(reading.fd, 0, 0, POSIX_FADV_DONTNEED);
    if (reading.fd >= 0) close(reading.fd);
    if (reading.terminal) fputs("\r\033[K", stderr);
    return err;
}
