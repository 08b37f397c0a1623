#define _GNU_SOURCE
#include "cli/backup/hold.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/thread.h"
#include "cli/common/cli.h"

enum {
    RENEW_S = 60,
    EXPIRY_MS = 300000
}; /* the difference allows for the clocks of two machines */

struct hold {
    int fd;
    char place[PATH_MAX];
    struct backup_name backup, marker;
    struct thread thread;
};

/* The process id keeps apart the markers of restores that start together. */
static enum err renew(struct hold *hold)
{
    uint64_t until_ms = (uint64_t)(cli_wall_ms() + EXPIRY_MS + getpid() % 100 * 100L);
    return place_mark(
        hold->place, backup_marker(hold->backup, MARKER_READING, until_ms), &hold->marker);
}

static void run_renewals(void *ctx)
{
    struct hold *hold = ctx;
    thread_lock(&hold->thread);
    while (thread_rest(&hold->thread, RENEW_S * UINT64_C(1000000000)))
        (void)renew(hold); /* the marker outlasts several failures */
    thread_unlock(&hold->thread);
    s3_disconnect();
}

struct hold *hold_take(const char *path)
{
    struct backup_name name;
    struct hold *hold = backup_name_parse(basename(path), &name) ? calloc(1, sizeof *hold) : NULL;
    if (hold == NULL) return NULL;
    hold->backup = name;
    hold->fd = s3_is_url(path) ? -1 : open(path, O_RDONLY | O_CLOEXEC);
    if (hold->fd >= 0) (void)fcntl(hold->fd, F_OFD_SETLK, &(struct flock){.l_type = F_RDLCK});
    if (!s3_is_url(path)) return hold;
    snprintf(hold->place, sizeof hold->place, "%.*s", (int)(basename(path) - path - 1), path);
    struct thread_config config = {.name = "hold", .run = run_renewals, .ctx = hold};
    if (renew(hold) == OK && thread_start(&hold->thread, config) == OK) return hold;
    fprintf(stderr,
        "note: this restore cannot write to %s, so it fails if retention removes its files "
        "meanwhile\n",
        hold->place);
    hold_release(hold);
    return NULL;
}

void hold_release(struct hold *hold)
{
    if (hold == NULL) return;
    thread_stop(&hold->thread);
    if (hold->fd >= 0) close(hold->fd);
    if (hold->marker.text[0] != '\0')
        (void)!place_remove(backup_path(hold->place, &hold->marker).text); /* else it expires */
    free(hold);
}

static enum err check_marker(void *ctx, const char *text, uint64_t size)
{
    struct backup_name name;
    (void)ctx, (void)size;
    bool holds = backup_name_parse(text, &name) && name.marker == MARKER_READING &&
        (int64_t)name.to > cli_wall_ms();
    return holds ? ERR_EXISTS : OK;
}

enum err hold_check(const char *place, const struct backup_name *name)
{
    struct backup_name prefix = *name;
    *strrchr(prefix.text, '.') = '\0';
    if (s3_is_url(place)) return s3_list(place, prefix.text, check_marker, NULL);
    struct flock lock = {.l_type = F_WRLCK};
    int fd = open(backup_path(place, name).text, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return errno == ENOENT ? OK : ERR_IO;
    bool is_held = fcntl(fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    close(fd);
    return is_held ? ERR_EXISTS : OK;
}
