#define _GNU_SOURCE
#include "server/security/audit_sink.h"

#include <errno.h>
#include <fcntl.h>
#include <syslog.h>
#include <unistd.h>
#undef LOG_DEBUG /* the logger has these names, too */
#undef LOG_INFO

#include "base/file.h"
#include "base/logger.h"
#include "base/text.h"

enum { WAITING_MAX = 4 << 20, REST_MS = 10 };

static bool is_syslog(const struct audit_sink *sink)
{
    return strcmp(sink->target, "syslog") == 0;
}

/* A pipe without a reader is an error, and no reason to wait. */
static int open_file(const char *path)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOCTTY | O_NONBLOCK, 0600);
    if (fd >= 0) (void)fcntl(fd, F_SETFL, O_APPEND);
    return fd;
}

static bool write_file(struct audit_sink *sink, struct bytes lines)
{
    enum err err = sink->torn ? file_write_all(sink->fd, bytes_of_text("\n")) : OK;
    if (err == OK) err = file_write_all(sink->fd, lines);
    sink->torn = err != OK;
    /* pipes and terminals cannot be synced */
    if (err == OK && (fdatasync(sink->fd) == 0 || errno == EINVAL || errno == EROFS)) return true;
    log_error("the audit log cannot be written, so events are lost; check the file and the free "
              "space of its disk",
        "file=%s error=\"%m\"", sink->target);
    return false;
}

/* Returns how many of the lines may be lost. */
static uint64_t deliver(struct audit_sink *sink, struct bytes lines)
{
    uint64_t lost = 0;
    if (sink->fd >= 0 && write_file(sink, lines)) return 0;
    for (struct bytes line; text_line(&lines, &line);) {
        if (sink->fd < 0) syslog(LOG_NOTICE, "%.*s", (int)line.size, (const char *)line.at);
        lost += sink->fd >= 0;
    }
    return lost;
}

static bool step(void *ctx)
{
    struct audit_sink *sink = ctx;
    if (sink->next_fd >= 0) {
        close(sink->fd);
        sink->fd = sink->next_fd;
        sink->next_fd = -1;
        sink->torn = false;
    }
    if (sink->waiting.size == 0) return false;
    struct buffer lines = sink->waiting;
    sink->waiting = (struct buffer){0};
    thread_unlock(&sink->thread);
    uint64_t lost = deliver(sink, buffer_view(&lines));
    buffer_deinit(&lines);
    thread_lock(&sink->thread);
    sink->lost += lost;
    (void)thread_rest(&sink->thread, REST_MS * UINT64_C(1000000)); /* the log needs the disk, too */
    return true;
}

enum err audit_sink_open(struct audit_sink *sink, const char *target)
{
    *sink = (struct audit_sink){.target = target, .fd = -1, .next_fd = -1};
    if (is_syslog(sink)) {
        openlog("duramen-audit", LOG_PID, LOG_AUTHPRIV);
    } else if ((sink->fd = open_file(target)) < 0) {
        return err_from_errno(errno);
    }
    struct thread_config config = {.name = "audit", .step = step, .ctx = sink, .no_signals = true};
    enum err err = thread_start(&sink->thread, config);
    if (err == OK) return OK;
    if (sink->fd >= 0) close(sink->fd);
    errno = EAGAIN;
    return err;
}

enum err audit_sink_reopen(struct audit_sink *sink)
{
    if (is_syslog(sink)) return OK;
    int fd = open_file(sink->target);
    if (fd < 0) return err_from_errno(errno);
    thread_lock(&sink->thread);
    if (sink->next_fd >= 0) close(sink->next_fd);
    sink->next_fd = fd;
    thread_wake(&sink->thread);
    thread_unlock(&sink->thread);
    return OK;
}

void audit_sink_close(struct audit_sink *sink)
{
    thread_stop(&sink->thread);
    thread_lock(&sink->thread);
    (void)step(sink);
    thread_unlock(&sink->thread);
    buffer_deinit(&sink->waiting);
    if (sink->fd >= 0) close(sink->fd);
}

void audit_sink_put(struct audit_sink *sink, const struct buffer *line, bool vital)
{
    size_t most = vital ? WAITING_MAX : WAITING_MAX / 4 * 3;
    thread_lock(&sink->thread);
    if (line->failed || sink->waiting.size + line->size > most ||
        buffer_append(&sink->waiting, line->at, line->size) != OK)
        sink->lost++;
    if (sink->waiting.size == line->size) thread_wake(&sink->thread);
    thread_unlock(&sink->thread);
}

uint64_t audit_sink_take_lost(struct audit_sink *sink)
{
    thread_lock(&sink->thread);
    uint64_t lost = sink->lost;
    sink->lost = 0;
    thread_unlock(&sink->thread);
    return lost;
}
